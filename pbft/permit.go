package pbft

import (
	"context"
	"fmt"
	"time"

	"github.com/parley-go/parley/transport"
)

// permitMessage precedes each call that takes the place of a one-way message, on the service of that
// message. So a peer whose messages tcp.Config.Allow refuses cannot deliver them in calls.
const permitMessage = string(rune(peerCallVersion))

// maxPermits is the most bulk calls that a sender has open to one peer.
const maxPermits = maxBulkCallBytes / bulkSize

// permits holds the unused permits of one peer for one service.
type permits chan struct{}

func (p permits) add() {
	select {
	case p <- struct{}{}:
	default:
	}
}

// take waits for a permit, because a call can overtake a one-way message.
func (p permits) take(ctx context.Context, timeout time.Duration) error {
	select {
	case <-p:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(timeout):
		return fmt.Errorf("%w: the one-way message before this call was refused or lost", transport.ErrDenied)
	}
}
