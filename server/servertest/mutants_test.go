package servertest_test

import "flag"

var plantBugs = flag.Bool("mutants", false, "compile each planted bug and let TestServiceKeepsTheRules find it")
