package pubsub

import (
	"context"
	"errors"
	"slices"
	"time"
)

// This file applies LogConfig.MaxDeadLetterAge. An expiry is a Discard, so it has no record of its own in
// the journal. A dead letter expires on either of two proofs of its age:
//
//   - The open Log has had it for that long, by the monotonic clock.
//   - It is from before OpenLog, and two clocks agree: the present wall clock, and the time of the group's
//     last record before OpenLog plus the time since OpenLog.
//
// Each check of a group with dead letters writes a record. Otherwise that time would stand still for a group
// that is idle or stopped by MaxDeadLetters, and each restart would begin the ages again.

const (
	// checksPerAge divides MaxDeadLetterAge into the precision of the expiry.
	checksPerAge = 16
	// maxExpiryStep is how many dead letters a group looks at while it holds its lock.
	maxExpiryStep = 1024
	// earliestSetClock is the year 2000 in Unix nanoseconds. An earlier time is from a clock that was not set.
	earliestSetClock = 946_684_800 * int64(time.Second)
)

// letterAges is what a group knows about the ages of its dead letters. storedGroup.mu guards it.
type letterAges struct {
	lastAtOpen  uint64 // the number of the last dead letter from before OpenLog
	lastWritten int64  // the time of the last record of the journal before OpenLog
	nextToRead  uint64 // the stored times of the remaining dead letters before this one prove nothing

	sightings []sighting // those that are younger than MaxDeadLetterAge, in order
	lastOld   uint64     // the letter of the latest sighting that is older
	expired   int        // since OpenLog
}

// A sighting says that the dead letters up to a number existed at a time of Log.now.
type sighting struct {
	letter uint64
	time   int64
}

// observe notes the latest dead letter, and advances lastOld.
func (a *letterAges) observe(letter uint64, now, maxAge int64) {
	for len(a.sightings) > 0 && now-a.sightings[0].time >= maxAge {
		a.lastOld, a.sightings = a.sightings[0].letter, a.sightings[1:]
	}
	n := len(a.sightings)
	if n == 0 && letter > a.lastOld || n > 0 && letter > a.sightings[n-1].letter && now-a.sightings[n-1].time >= maxAge/checksPerAge {
		a.sightings = append(a.sightings, sighting{letter, now})
	}
}

// expireDeadLetters runs until the log is closed.
func (l *Log) expireDeadLetters() {
	for {
		for _, t := range l.allTopics() {
			l.expireDeadLettersOf(t.name)
		}
		if l.wait(context.Background(), min(l.config.MaxDeadLetterAge/checksPerAge, time.Minute), nil, nil) != nil {
			return
		}
	}
}

func (l *Log) expireDeadLettersOf(topic string) {
	t := l.useTopic(topic)
	if t == nil {
		return
	}
	defer t.users.Done()
	for _, g := range t.allGroups() {
		if g.failure != nil {
			continue
		}
		count, err := g.expireDeadLetters()
		if count > 0 {
			l.config.Logger.Warn("pubsub: dead letters expired", "topic", t.name, "group", g.name, "messages", count, "age", l.config.MaxDeadLetterAge)
		}
		if err != nil && !errors.Is(err, ErrNotFound) { // the group may have been deleted
			l.config.Logger.Warn("pubsub: the expiry of dead letters failed", "topic", t.name, "group", g.name, "error", err)
		}
	}
}

// expireDeadLetters discards the old dead letters in steps, so that consumers can renew their leases
// between them.
func (g *storedGroup) expireDeadLetters() (count int, err error) {
	defer g.logLosses()
	g.mu.Lock()
	more := len(g.state.Letters()) > 0
	g.mu.Unlock()
	for more && err == nil && g.topic.log.openCtx.Err() == nil {
		err = g.updateAndSync(context.Background(), func(now int64) (err error) {
			defer g.releaseBlocksIfIdle()
			g.state.Touch()
			var old []uint64
			old, more, err = g.findOldLetters(now)
			for _, number := range old {
				g.state.Discard(number)
			}
			count += len(old)
			g.ages.expired += len(old)
			return err
		})
	}
	return count, err
}

// findOldLetters returns the next dead letters that may expire, also with an error. The caller holds g.mu.
func (g *storedGroup) findOldLetters(now int64) (old []uint64, more bool, _ error) {
	log, ages, letters := g.topic.log, &g.ages, g.state.Letters()
	maxAge := int64(log.config.MaxDeadLetterAge)
	ages.observe(g.state.LastLetter(), now, maxAge)
	if end, _ := slices.BinarySearch(letters, ages.lastOld+1); end > 0 {
		return slices.Clone(letters[:min(end, maxExpiryStep)]), true, nil
	}

	wallClock := min(log.wallClock().UnixNano(), ages.lastWritten+(now-log.openedWall))
	from, _ := slices.BinarySearch(letters, ages.nextToRead)
	read := 0
	for i, number := range letters[from:] {
		if more = i >= maxExpiryStep || read >= maxScanBytes; more || number > ages.lastAtOpen {
			break
		}
		stored, size, err := g.timeOfLetter(number)
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return old, false, err
		}
		if isPlausible := err == nil && stored >= earliestSetClock && stored <= ages.lastWritten; isPlausible {
			if wallClock-stored < maxAge {
				break // the later ones are younger, whatever their times say
			}
			old = append(old, number)
		}
		ages.nextToRead, read = number+1, read+size
	}
	return old, more, nil
}

// timeOfLetter returns when a dead letter was stored, which cannot be before its message was.
func (g *storedGroup) timeOfLetter(number uint64) (stored int64, size int, _ error) {
	entry, err := readEntry(&g.letterCursor, number)
	if err != nil {
		return 0, 0, err
	}
	l, err := decodeLetter(entry.Data)
	return max(entry.Time, l.message.Time), len(entry.Data), err
}
