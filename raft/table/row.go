package table

// A row is a key of the tree with its value. Those of a row from a tree are parts of its leaf.
type row struct {
	key, value string
	revision   revision
	due        expiry
	deleted    bool // only in writes and in the history
}

// rowOverhead is about what a row takes that is alone in its leaf. It decides results, so it belongs to the format.
const rowOverhead = 128

func (r *row) size() int64 { return rowOverhead + int64(len(r.key)+len(r.value)) }

// A span is the keys from one up to, but without, another.
type span struct{ from, to string }

func only(key string) span { return span{key, key + "\x00"} }

// withPrefix needs a prefix with a byte below 0xff, which the name of a table provides.
func withPrefix(prefix string) span {
	end := len(prefix) - 1
	for prefix[end] == 0xff {
		end--
	}
	return span{prefix, prefix[:end] + string([]byte{prefix[end] + 1})}
}

func (s span) has(key string) bool { return s.from <= key && key < s.to }

// within returns the keys that both spans have.
func (s span) within(o span) span {
	from := max(s.from, o.from)
	to := min(s.to, o.to)
	return span{from, max(from, to)}
}

// A summary describes a set of rows.
type summary struct {
	count  int
	bytes  int64
	newest uint64 // the highest index of a revision
	due    expiry // the lowest
}

var noRows = summary{due: never}

func (s summary) and(o summary) summary {
	return summary{s.count + o.count, s.bytes + o.bytes, max(s.newest, o.newest), min(s.due, o.due)}
}

// covers reports whether o has no newer row than s, and none that is due sooner.
func (s summary) covers(o summary) bool { return s.newest >= o.newest && s.due <= o.due }

func (r *row) summary() summary { return summary{1, r.size(), r.revision.index, r.due} }
