package jetstream

import (
	"context"

	js "github.com/nats-io/nats.go/jetstream"
)

// The states of a message in the stream of a group. Each change of the state has added a record, and
// then purged the earlier ones. So a crash between the two steps can have left several records.
const (
	dead        = "dead"
	redelivered = "redelivered"
)

func (g *storedGroup) countDeadLetters(ctx context.Context) (int, error) {
	var info struct {
		State js.StreamState
		Total int // the subjects that match the filter, each with one record
	}
	err := g.broker.queryLeader(ctx, "STREAM.INFO."+g.stream, fields{"subjects_filter": g.subject(redelivered, "*")}, &info)
	return max(int(info.State.Msgs)-info.Total, 0), err
}

// nextPartitionedLetter is like opListLetters, with one dead letter at a time.
func (g *storedGroup) nextPartitionedLetter(ctx context.Context, q *request) (response, error) {
	r, err := g.broker.getRecord(ctx, g.stream, fields{"seq": q.from, "next_by_subj": g.subject(dead, "*")})
	if err != nil || r.sequence >= q.end {
		return response{next: q.end}, ignore(js.ErrMsgNotFound, err)
	}
	d, err := r.decode(g.topic)
	return response{next: r.sequence + 1, entries: []entry{{DeadLetter: d, letter: r.sequence}}}, err
}
