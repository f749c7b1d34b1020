package diagnose

// nearLimit returns the problem of a part that is near one of its limits, or refuses calls at one. reason
// names the limit and what uses it up, and is empty if there is no problem. The problem affects no probe,
// because the part still serves the calls that need no room.
func nearLimit(reason, advice string) []Problem {
	if reason == "" {
		return nil
	}
	return []Problem{{Kind: NearLimit, Text: reason, Advice: advice}}
}
