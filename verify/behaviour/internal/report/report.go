// Package report has the lines that the situations print and that the command compare reads.
package report

// Prefix begins each line. A Line in JSON follows.
const Prefix = "BEHAVIOUR "

// Crashed is the measure that is 1 if a situation has failed its test or ended its process.
const Crashed = "crashed"

// A Line has one of its fields set.
type Line struct {
	Family *Family `json:",omitempty"`
	Result *Result `json:",omitempty"`
}

// A Family is one kind of program, whose situations are drawn from a range of seeds.
type Family struct {
	Name      string
	FirstSeed int
	Seeds     int
	RealTime  bool
}

// A Result has the costs of one run of a situation.
type Result struct {
	Seed      int
	Situation string
	Measures  map[string]float64
}
