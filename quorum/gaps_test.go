package quorum

import "github.com/parley-go/parley/quorum/internal/core"

// GapsOf returns the ranges of time in which a node assumes that its cluster has lost writes.
func GapsOf(s *Store) core.Gaps { return s.state.load().ReportFor("", core.Greeting{}).Gaps }
