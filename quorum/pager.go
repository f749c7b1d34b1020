package quorum

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/parley-go/parley/quorum/internal/parallel"
)

// maxWindow limits the pages that are on their way from one peer, to about 4 MiB.
const maxWindow = 64

// A pager decides how many pages a node asks for at once. The window grows until the replies
// begin to wait for each other, so it fills a long link and does not overrun a narrow one.
type pager struct {
	order     parallel.Order
	window    int
	perPage   int           // questions whose answers are expected to fill a page
	roundTrip time.Duration // of a small call
	tolerance time.Duration // by which a page may take longer
	failed    bool          // the last window brought no answer
}

func (p *pager) capacity() int { return p.window * p.perPage }

// A paged is one element of a page.
type paged[Q, A any] struct {
	question Q
	answer   A
}

// askForPages asks for one window of pages. ask returns the answers to as many questions as fit
// in a page. rest has the questions that are still open.
func askForPages[Q, A any](ctx context.Context, p *pager, questions []Q, ask func(context.Context, []Q) ([]A, error)) (answered []paged[Q, A], rest []Q, err error) {
	n := min(len(questions), p.capacity())
	pages := slices.Collect(slices.Chunk(questions[:n], p.perPage))
	replies, began := make([][]A, len(pages)), time.Now()
	err = parallel.EachInOrder(p.order, pages, func(i int, page []Q) error {
		reply, err := ask(ctx, page)
		if err != nil {
			return err
		}
		if len(reply) == 0 || len(reply) > len(page) {
			return fmt.Errorf("%w: the reply does not match the request", ErrCorrupt)
		}
		replies[i] = reply
		return nil
	})
	longest := 0
	for i, reply := range replies {
		for j, answer := range reply {
			answered = append(answered, paged[Q, A]{pages[i][j], answer})
		}
		rest, longest = append(rest, pages[i][len(reply):]...), max(longest, len(reply))
	}
	failed := err != nil && len(answered) == 0
	if failed && p.failed { // one lost message must not end a long round
		return nil, nil, err
	}
	p.failed = failed
	p.adjustWindow(len(pages), time.Since(began), err)
	if len(rest) == 0 {
		p.perPage = min(p.perPage+p.perPage/4+1, maxBatch)
	} else if err == nil {
		p.perPage = longest
	}
	return answered, append(rest, questions[n:]...), nil
}

func (p *pager) adjustWindow(pages int, took time.Duration, err error) {
	if pages > 0 && err == nil && took < p.roundTrip/2 { // the measured call had to connect first
		p.roundTrip = took
	}
	switch delay := took - p.roundTrip; {
	case p.failed:
		p.window = 1
	case err != nil || delay > 2*p.tolerance:
		p.window = max(p.window/2, 1)
	case pages == p.window && delay <= p.tolerance:
		p.window = min(4*p.window, maxWindow)
	}
}
