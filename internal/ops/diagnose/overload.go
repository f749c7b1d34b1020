package diagnose

// overloaded returns the problem of a store whose status has an OverloadReason. It affects no probe,
// because the other nodes would get the load of a node that is not ready.
func overloaded(reason string) []Problem {
	if reason == "" {
		return nil
	}
	return []Problem{{
		Kind: NoProgress, Text: "the store is overloaded (" + reason + ")", isOverload: true,
		Advice: "lower the load, and put a breaker.Adaptive in front of the store as docs/overload.md shows",
	}}
}
