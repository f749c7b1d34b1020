package quorum

import (
	"math"

	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
)

// A request is wireFormat, a header and the body that its kind demands. A reply is a
// replyKind and a body.
const (
	wireFormat    format = 2
	stateFormat   format = 2
	recordFormat  format = 1
	versionFormat format = 1
	sessionFormat format = 1

	maxName   = transport.MaxName
	maxRecord = 2 << 20  // bytes of a Record.Value; above MaxValue only for merged siblings
	maxPage   = 62 << 10 // bytes of a reply of repair, unless a single element is larger
	maxBatch  = 256      // ranges or keys in a request of repair
)

// A requestKind says what a request asks for.
type requestKind uint8

const (
	getVersion    requestKind = iota + 1 // keyRequest: return the version
	getRecord                            // keyRequest: return the record
	putRecord                            // keyRequest: store a new write
	repairRecord                         // keyRequest: store a record that was read from a node
	writeSibling                         // keyRequest: apply a siblingWrite, and return the record
	fetchRecords                         // repairRequest: return the records of keys
	compareRanges                        // repairRequest: return the summaries of ranges
	getReport                            // identity: return a report
	adoptView                            // membership: enter this view, if it is a later one
	canJoin                              // membership: return a refusal
	requestVote                          // proposal: return a vote
)

type header struct {
	kind requestKind
	view viewID
}

func (h *header) code(c *codec) {
	wireFormat.code(c)
	codeInteger(c, &h.kind, requestVote)
	c.require(h.kind != 0)
	codeInteger(c, &h.view.epoch, math.MaxUint64)
	codeInteger(c, &h.view.phase, stable)
	c.fixed(&h.view.hash)
}

// A replyKind says what a reply contains.
type replyKind uint8

const (
	replyOK              replyKind = iota // what the request asked for
	replyOtherView                        // the membership of the replying node
	replySkew                             // a SkewError
	replyTooOld                           // nothing; see marks.accepts
	replyTooManySiblings                  // nothing
)

func (k *replyKind) code(c *codec) { codeInteger(c, k, replyTooManySiblings) }

// nothing is an empty body.
type nothing struct{}

func (nothing) code(*codec) {}

// A refusal says why a node cannot become a member, or is empty if it can.
type refusal string

func (r *refusal) code(c *codec) { c.string((*string)(r), maxRecord) }

// A keyRequest is a request about one key.
type keyRequest struct {
	kind       requestKind // is in the header
	key        string
	record     Record
	ignoreSkew bool         // putRecord: an owner has accepted the Time already, so ignore MaxSkew
	settled    int64        // repairRecord: the mark of the node that the record was read from
	sibling    siblingWrite // writeSibling
}

func (q *keyRequest) code(c *codec) {
	c.key(&q.key)
	switch q.kind {
	case putRecord, repairRecord:
		c.bool(&q.ignoreSkew)
		codeInteger(c, &q.settled, maxTime)
		q.record.code(c)
		c.require(!q.record.Version.IsZero())
	case writeSibling:
		c.bool(&q.sibling.deletes)
		c.bytes(&q.sibling.seen, maxRecord)
		c.bytes(&q.sibling.value, MaxValue)
	}
}

func (a *ack) code(c *codec) {
	list(c, &a.incarnations, maxOwners, c.fixed)
	c.sides(&a.recovered)
	a.marks.code(c)
	a.record.code(c)
}

func (c *codec) sides(p *[sides]bool) {
	c.bool(&p[oldSide])
	c.bool(&p[newSide])
}

// code omits the drained mark, because only reports carry it.
func (m *marks) code(c *codec) {
	codeInteger(c, &m.writeFloor, maxTime)
	codeInteger(c, &m.settled, maxTime)
	codeInteger(c, &m.purged, maxTime)
}

func (v *Version) code(c *codec) {
	if normalized := v.normalized(); !c.decoding {
		v = &normalized
	}
	codeInteger(c, &v.Time, maxTime)
	codeInteger(c, &v.Logical, math.MaxUint32)
	codeInteger(c, &v.Nonce, math.MaxUint32)
	c.string(&v.Node, maxName)
}

func (r *Record) code(c *codec) {
	r.Version.code(c)
	c.bool(&r.Deleted)
	c.bytes(&r.Value, maxRecord)
}

func (e *SkewError) code(c *codec) {
	e.Version.code(c)
	codeInteger(c, &e.Ahead, math.MaxInt64)
	codeInteger(c, &e.Bound, math.MaxInt64)
}

func (id *identity) code(c *codec) {
	c.fixed(&id.incarnation)
	c.fixed(&id.yourIncarnation)
	c.sides(&id.recovered)
}

func (r *report) code(c *codec) {
	r.identity.code(c)
	r.marks.code(c)
	codeInteger(c, &r.drained, maxTime)
	codeInteger(c, &r.expired, maxTime)
	list(c, &r.incarnations, 2*MaxNodes, c.fixed)
	c.fixed(&r.sum)
	r.vote.code(c)
}

func (e *Epoch) code(c *codec) {
	codeInteger(c, &e.Number, math.MaxUint64)
	list(c, &e.Nodes, MaxNodes, func(n *ring.Node) {
		c.string(&n.Name, maxName)
		c.string(&n.Zone, maxName)
		codeInteger(c, &n.Weight, ring.MaxWeight)
	})
}

func (m *membership) code(c *codec) {
	codeInteger(c, &m.n, MaxReplicas)
	codeInteger(c, &m.w, MaxReplicas)
	c.bool(&m.siblings)
	c.fixed(&m.cluster)
	codeInteger(c, &m.virtualNodes, ring.MaxVirtualNodes)
	codeInteger(c, &m.phase, stable)
	m.epochs[oldSide].code(c)
	m.epochs[newSide].code(c)
	list(c, &m.removed, MaxNodes, func(name *string) { c.string(name, maxName) })
}

func (p *proposal) code(c *codec) {
	c.fixed(&p.ballot)
	p.epoch.code(c)
}

func (v *vote) code(c *codec) {
	c.fixed(&v.promised)
	v.accepted.code(c)
}

// code codes the fields that survive a restart. After decoding, the view has only its
// membership.
func (s *state) code(c *codec) {
	stateFormat.code(c)
	if c.decoding {
		s.view = &view{}
	}
	c.string(&s.self, maxName)
	s.view.code(c)
	c.fixed(&s.incarnation)
	c.sides(&s.recovered)
	s.marks.code(c)
	s.vote.code(c)
	list(c, &s.peers, 2*MaxNodes, func(p *peer) {
		c.string(&p.name, maxName)
		c.fixed(&p.incarnation)
	})
}

// A repairRequest asks for the summaries of ranges or for the records of keys.
type repairRequest struct {
	incarnation uint64 // of the receiver when the round began
	ranges      []prefix
	keys        []string
}

func (q *repairRequest) code(c *codec) {
	c.fixed(&q.incarnation)
	list(c, &q.ranges, maxBatch, func(p *prefix) {
		codeInteger(c, &p.depth, maxDepth)
		codeInteger(c, &p.digits, 1<<(4*p.depth)-1)
	})
	list(c, &q.keys, maxBatch, c.key)
}

// A repairReply answers as many elements of the request as fit, and at least one.
type repairReply struct {
	summaries []summary
	records   []Record
}

func (r *repairReply) code(c *codec) {
	list(c, &r.summaries, maxBatch, func(s *summary) { s.code(c) })
	list(c, &r.records, maxBatch, func(r *Record) { r.code(c) })
}

func (s *summary) code(c *codec) {
	list(c, &s.sums, fanOut, c.fixed)
	c.require(len(s.sums)%fanOut == 0)
	list(c, &s.entries, math.MaxInt32, func(e *indexEntry) {
		c.key(&e.key)
		c.fixed(&e.digest)
	})
}
