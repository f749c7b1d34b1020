package main

import "strings"

// matchPattern reports whether a key matches a glob-style pattern of Redis, in which every pattern
// is valid. After a mismatch only the latest star takes another byte, so the time is at most
// proportional to the product of the two lengths.
func matchPattern(pattern, key string) bool {
	if key == "" { // for Redis, "**" does not match it
		return pattern == "" || pattern == "*"
	}
	var patternAfterStar, keyAfterStar string
	for key != "" {
		if pattern == "*" {
			return true
		}
		if rest, ok := strings.CutPrefix(pattern, "*"); ok {
			pattern, patternAfterStar, keyAfterStar = rest, rest, key
			continue
		}
		if rest, ok := matchByte(pattern, key[0]); ok {
			pattern, key = rest, key[1:]
			continue
		}
		if keyAfterStar == "" {
			return false
		}
		keyAfterStar = keyAfterStar[1:]
		pattern, key = patternAfterStar, keyAfterStar
	}
	return strings.TrimLeft(pattern, "*") == ""
}

// matchByte compares a byte with the first element of a pattern, and returns the other elements.
func matchByte(pattern string, b byte) (rest string, ok bool) {
	switch {
	case pattern == "":
		return "", false
	case pattern[0] == '?':
		return pattern[1:], true
	case pattern[0] == '[':
		return matchClass(pattern[1:], b)
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[2:], pattern[1] == b
	}
	return pattern[1:], pattern[0] == b
}

// matchClass is matchByte for a class after its opening bracket. The end of the pattern also closes
// a class. A range can have its limits in either order, and any byte can be the second, even "]".
func matchClass(pattern string, b byte) (rest string, ok bool) {
	rest, negated := strings.CutPrefix(pattern, "^")
	for rest != "" && rest[0] != ']' {
		low, high, length := rest[0], rest[0], 1
		switch {
		case len(rest) > 1 && rest[0] == '\\':
			low, high, length = rest[1], rest[1], 2
		case len(rest) > 2 && rest[1] == '-':
			low, high, length = min(rest[0], rest[2]), max(rest[0], rest[2]), 3
		}
		ok = ok || low <= b && b <= high
		rest = rest[length:]
	}
	return strings.TrimPrefix(rest, "]"), ok != negated
}
