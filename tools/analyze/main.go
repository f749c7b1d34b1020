// Analyze runs the checks of go vet, and nilness, in one pass.
//
//	go vet -vettool=$(which analyze) ./...
//	GOOS=windows analyze ./...
//
// The second form reads the types of the dependencies from their source. For another platform,
// that is much faster than go vet, which has to compile them.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/passes/nilness"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(append(vet.Suite, nilness.Analyzer)...) }
