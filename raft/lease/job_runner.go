package lease

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"
	"unicode/utf8"
)

// failureLogPause is the least time between two records of one kind that a call of Every logs.
const failureLogPause = time.Minute

// maxFailure is the number of characters of a job's error that the log and the status show.
const maxFailure = 1024

// A jobRunner runs the job of one call of Once or Every, and counts and logs its failures.
// One goroutine uses it.
type jobRunner struct {
	leases *Leases
	name   string
	job    Job

	errors, panics failureLog
	failedSlot     time.Time // the latest in which the job has failed
	failure        string    // the error of failedSlot
}

// A failureLog limits the records of one kind of failure.
type failureLog struct {
	next    time.Time // of the next record
	skipped int       // failures since the last record
}

// call calls the job, and turns a panic into ErrPanic. It reports whether the slot has finished.
func (r *jobRunner) call(ctx context.Context, slot time.Time, token Token) (finished bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", ErrPanic, p)
			r.fail(&r.panics, "a job has panicked", slot, err, slog.String("stack", string(debug.Stack())))
		}
	}()
	if err = r.job(ctx, slot, token); err == nil {
		return true, nil
	}
	if ctx.Err() != nil {
		return false, err
	}
	r.fail(&r.errors, "a job has failed", slot, err)
	return true, err
}

func (r *jobRunner) fail(log *failureLog, text string, slot time.Time, err error, more ...slog.Attr) {
	err = shortenError(err)
	r.failedSlot, r.failure = slot, fmt.Sprint(err)
	r.leases.failedJobs.Add(1)
	now := time.Now()
	if now.Before(log.next) {
		log.skipped++
		return
	}
	attrs := []slog.Attr{slog.String("job", r.name), slog.Time("slot", slot), slog.Any("error", err)}
	if log.skipped > 0 {
		attrs = append(attrs, slog.Int("not_logged", log.skipped))
	}
	r.leases.log.Add(slog.LevelError, text, append(attrs, more...)...)
	*log = failureLog{next: now.Add(failureLogPause)}
}

// shortenError returns err, or only the beginning of its text if that exceeds maxFailure.
func shortenError(err error) error {
	text := fmt.Sprint(err)
	if utf8.RuneCountInString(text) <= maxFailure {
		return err
	}
	return fmt.Errorf("%.*s… (%d bytes in all)", maxFailure, text, len(text))
}
