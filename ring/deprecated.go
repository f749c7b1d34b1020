package ring

// Source is a Ring or a Snapshot.
//
// Deprecated: Use [Snapshotter].
type Source = Snapshotter

// Left returns the number of moves that are not complete.
//
// Deprecated: Use [Plan.Remaining].
func (p *Plan) Left() int { return p.Remaining() }

// Moving returns a move of the key that is not complete, if there is one.
//
// Deprecated: Use [Plan.Writers], which returns all nodes that need a write to the key.
func (p *Plan) Moving(key string) (m Move, ok bool) {
	hash := Hash(key)
	for i := p.findSpan(hash); i < len(p.moves) && p.moves[i].Contains(hash); i++ {
		if p.states[i].Load() != complete {
			return p.moves[i], true
		}
	}
	return Move{}, false
}

// One counts a request for a key and returns the node to send it to.
//
// Deprecated: Use [Spread.Pick].
func (s *Spread) One(key string) (name string, ok bool) { return s.Pick(key) }

// All appends to buf all nodes that One can return for a key.
//
// Deprecated: Use [Spread.Owners].
func (s *Spread) All(buf []string, key string) []string { return s.Owners(buf, key) }
