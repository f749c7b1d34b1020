package agetest

// A Growth has the bytes that a system may keep for each event. A measure without a figure may not grow.
type Growth struct {
	Heap, Disk, Encoded float64
	// RisingCost lets the cost of an operation grow in proportion to the age.
	RisingCost bool
}

// Times returns n times the bytes of g.
func (g Growth) Times(n float64) Growth {
	return Growth{n * g.Heap, n * g.Disk, n * g.Encoded, g.RisingCost}
}

// Plus returns the sum of g and other.
func (g Growth) Plus(other Growth) Growth {
	return Growth{g.Heap + other.Heap, g.Disk + other.Disk, g.Encoded + other.Encoded, g.RisingCost || other.RisingCost}
}

func (g Growth) perEvent(m measure) float64 {
	return [measures]float64{heap: g.Heap, disk: g.Disk, encoded: g.Encoded}[m]
}
