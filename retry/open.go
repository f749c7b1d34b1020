package retry

import "context"

// Open is [Do] for a result that needs its context after f has returned, such as the rows of a
// query, a transaction, a download or a stream. The context of the successful attempt lasts
// until you call release, or until ctx ends. release is never nil, and does not close the value.
//
//	rows, release, err := retry.Open(ctx, policy, func(ctx context.Context) (pgx.Rows, error) {
//		return pool.Query(ctx, "select name from books")
//	})
//	if err != nil {
//		return err
//	}
//	defer release()
//	defer rows.Close()
//
// Policy.AttemptTimeout ends the context of an attempt only while f runs. The context does not
// report it as a deadline, because clients would apply that to the whole stream.
//
// If f succeeds after the timeout, its context has already ended. If the value is an io.Closer,
// an *http.Response, the rows of a query, an SQL transaction or another kind of stream, Open
// discards it, and the attempt has failed. Open returns every other value, such as a struct with
// a body in it, because only you can release it.
func Open[T any](ctx context.Context, p Policy, f func(ctx context.Context) (T, error)) (value T, release context.CancelFunc, err error) {
	release = func() {}
	value, err = repeat(ctx, &p, func(ctx context.Context) (T, error) {
		attempt := newAttemptContext(ctx, p.AttemptTimeout)
		value, err := callAndKeepContext(attempt, f)
		if err == nil {
			release = attempt.cancel
		}
		return value, err
	})
	return value, release, err
}

// OpenHedged is [Hedge] for a result that needs its context after the call has returned, as in
// [Open]. HedgePolicy.Discard gets the values of the other calls. If OpenHedged returns an error,
// the contexts of all calls have ended.
func OpenHedged[T any](ctx context.Context, p HedgePolicy, call func(ctx context.Context) (T, error)) (value T, release context.CancelFunc, err error) {
	last, err := runHedge(ctx, p, call)
	if last == nil {
		return value, func() {}, err
	}
	if err != nil {
		last.ctx.cancel()
	}
	return last.value, last.ctx.cancel, err
}

// callAndKeepContext calls f and stops the timeout. It cancels ctx unless it returns a success.
func callAndKeepContext[T any](ctx *attemptContext, f func(ctx context.Context) (T, error)) (T, error) {
	succeeded := false
	defer func() {
		if !succeeded {
			ctx.cancel()
		}
	}()
	value, err := f(ctx)
	if err == nil && !ctx.stopTimeout() && canDiscard(value) {
		closeValue(value)
		var zero T
		return zero, context.DeadlineExceeded
	}
	succeeded = err == nil
	return value, err
}
