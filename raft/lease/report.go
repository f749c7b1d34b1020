package lease

import (
	"encoding/binary"
	"time"

	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/transport"
)

const (
	// maxNames is the largest number of leases in a query or a report. With the longest
	// names, such a report has 1.1 MB.
	maxNames = 2048
	// maxObstacle is the longest text in a report.
	maxObstacle = 1024
)

// A report is the answer to a query of format 2.
type report struct {
	ttl      time.Duration // of the group
	leases   []Info        // for awaitHolders, listLeases and revokeLease
	slot     int64         // for findSlot: the latest finished one, in Unix nanoseconds, or 0
	now      int64         // for findSlot: the time of the leader, in Unix nanoseconds
	obstacle string        // for findSlot: why the group cannot store slots
}

func (a *report) append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, format2), uint64(a.ttl))
	b = binary.AppendUvarint(b, uint64(len(a.leases)))
	for _, l := range a.leases {
		b = appendString(appendString(b, l.Name), l.Node)
		b = binary.AppendUvarint(b, uint64(l.Token))
		b = binary.AppendUvarint(b, uint64(l.Waiting))
	}
	b = binary.AppendUvarint(b, uint64(a.slot))
	b = binary.AppendUvarint(b, uint64(a.now))
	return appendString(b, a.obstacle)
}

func (a *report) decode(b []byte) error {
	r := codec.Reader{Rest: b}
	if err := r.Version("the report", format2); err != nil {
		return err
	}
	*a = report{ttl: time.Duration(r.Uvarint())}
	for n := readCount(&r, maxNames); n > 0; n-- {
		a.leases = append(a.leases, Info{
			Name: string(r.Bytes(MaxName)), Node: string(r.Bytes(transport.MaxName)),
			Token: Token(r.Uvarint()), Waiting: int(r.Uvarint()),
		})
	}
	a.slot, a.now = int64(r.Uvarint()), int64(r.Uvarint())
	a.obstacle = string(r.Bytes(maxObstacle))
	return checkFullyRead(&r, "report")
}
