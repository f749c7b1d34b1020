package retry

import (
	"context"
	"database/sql"
	"io"
	"net/http"
	"reflect"
	"time"

	"github.com/parley-go/parley/internal/httpwrap"
)

// Do and Hedge recognize common streams by their types, for programs that do not use Open. This
// file reads only those exported fields behind a pointer that can hold a stream.

type (
	grpcStream interface{ CloseSend() error }
	// sqlTransaction matches *sql.Tx and the types that embed it. It ends with its context.
	sqlTransaction interface {
		StmtContext(context.Context, *sql.Stmt) *sql.Stmt
	}
	// queryRows matches rows that are no io.Closer, such as those of pgx.
	queryRows interface {
		Next() bool
		Close()
	}
)

// callWithTimeout makes an attempt of Do with a context that ends after the timeout.
func callWithTimeout[T any](ctx context.Context, timeout time.Duration, f func(ctx context.Context) (T, error)) (T, error) {
	t := reflect.TypeFor[T]()
	stream := holdsStream(t) || hasField(t, holdsStream)
	if !stream && !isInterface(t) && !hasField(t, isInterface) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return f(ctx)
	}
	attempt := newAttemptContext(ctx, timeout)
	if !stream { // some clients obey only a deadline
		attempt.reportDeadline(time.Now().Add(timeout))
	}
	value, err := callAndKeepContext(attempt, f)
	if err == nil {
		cancelAfterUse(attempt, value)
	}
	return value, err
}

// cancelAfterUse cancels the context of a call when its result, value, no longer needs it.
// If that moment is unknown, the context ends with its parent.
func cancelAfterUse(ctx *attemptContext, value any) {
	if resp, ok := value.(*http.Response); ok && resp != nil {
		httpwrap.CancelAfterBody(resp, ctx.cancel)
	} else if usesContext(reflect.ValueOf(value)) {
		ctx.endWithParent()
	} else {
		ctx.cancel()
	}
}

// usesContext reports whether v is a stream, or a struct with one in it.
func usesContext(v reflect.Value) bool {
	switch {
	case isNil(v):
		return false
	case reflect.Indirect(v).Kind() != reflect.Struct || isStream(v.Type()):
		return holdsStream(v.Type())
	case v.Kind() == reflect.Pointer && holdsStream(v.Type()):
		return true
	}
	v = reflect.Indirect(v)
	for i := range v.NumField() {
		field := v.Field(i)
		if v.CanAddr() && !field.CanInterface() && holdsStream(field.Type()) {
			return true // other goroutines may be writing it
		}
		if isInterface(field.Type()) && !holdsStream(field.Type()) && field.CanInterface() && field.Type() != reflect.TypeFor[error]() {
			field = field.Elem()
		}
		if field.IsValid() && holdsStream(field.Type()) && !isNil(field) {
			return true
		}
	}
	return false
}

// holdsStream reports whether t is a stream, or a struct or a slice with a reader in it.
func holdsStream(t reflect.Type) bool {
	return isStream(t) || hasField(t, isReader) || t.Kind() == reflect.Slice && isReader(t.Elem())
}

func isStream(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Chan, reflect.Func:
		return true
	case reflect.Interface:
		if _, ok := t.MethodByName("Recv"); ok { // the part of a gRPC stream that a program uses
			return true
		}
	}
	return isReader(t) || implements[io.Closer](t) ||
		implements[grpcStream](t) || implements[sqlTransaction](t) || implements[queryRows](t)
}

// isReader reports whether t is an io.Reader. One that knows its length is in memory and does not count.
func isReader(t reflect.Type) bool {
	return implements[io.Reader](t) && !implements[interface{ Len() int }](t)
}

func isInterface(t reflect.Type) bool { return t.Kind() == reflect.Interface }

// hasField reports whether t is a struct, or a pointer to one, with a field of a matching type.
func hasField(t reflect.Type, matches func(reflect.Type) bool) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if matches(t.Field(i).Type) {
			return true
		}
	}
	return false
}

// implements is like Type.Implements, which takes microseconds for a type with many methods.
func implements[I any](t reflect.Type) bool {
	if isInterface(t) {
		return t.Implements(reflect.TypeFor[I]())
	}
	_, ok := reflect.Zero(t).Interface().(I)
	return ok
}

func isNil(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Chan, reflect.Func, reflect.Interface, reflect.Map, reflect.Pointer, reflect.Slice:
		return v.IsNil()
	}
	return !v.IsValid()
}

// canDiscard reports whether closeValue and the end of its context release all of a value.
func canDiscard(value any) bool {
	_, isResponse := value.(*http.Response)
	v := reflect.ValueOf(value)
	return !isNil(v) && (isResponse || isStream(v.Type()))
}

// closeValue closes a value that is not returned, if it can be closed.
func closeValue(value any) {
	// A failed call may return a wrapper around a nil connection, whose Close panics. There is
	// nothing to close then, and there may be no caller left to pass the panic to.
	defer func() { _ = recover() }()
	switch v := value.(type) {
	case *http.Response:
		if v.Body != nil {
			_ = v.Body.Close()
		}
	case io.Closer:
		_ = v.Close()
	case queryRows:
		v.Close()
	}
}
