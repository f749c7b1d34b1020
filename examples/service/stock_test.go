package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func apply(t *testing.T, s *stock, data string) string {
	t.Helper()
	require.NoError(t, checkCommand([]byte(data)))
	commands := []raft.Command{{Data: []byte(data)}}
	require.NoError(t, s.Apply(commands))
	return string(commands[0].Result)
}

// Logs and snapshots on disk have these forms, so later versions must read them.
func TestRepeatedDeliveryIsIgnoredAlsoAfterARestore(t *testing.T) {
	const delivery, snapshot = `{"item":"apples","change":10,"slot":60}`, `{"counts":{"apples":10},"last_delivery":60}`
	s := &stock{}
	apply(t, s, delivery)
	write, err := s.Snapshot()
	require.NoError(t, err)
	apply(t, s, `{"item":"tea","change":1}`)
	var saved strings.Builder
	require.NoError(t, write(&saved))
	require.JSONEq(t, snapshot, saved.String())

	require.NoError(t, s.Restore(strings.NewReader(snapshot)))
	require.Zero(t, s.count("tea"))
	require.Contains(t, apply(t, s, delivery), "arrived already")
	require.JSONEq(t, `{"count":20}`, apply(t, s, `{"item":"apples","change":10,"slot":120}`))
}

func FuzzRestoreUndoesSnapshot(f *testing.F) {
	for _, item := range []string{`green tea`, `a=b\n\t\u0000`, `{\"a\": [1]}\\`, `<&>\u2028`, `茶🍵`, `\ud800`, "\xff", strings.Repeat("x", maxName)} {
		command := `{"item":"` + item + `","change":1000000000,"slot":9223372036854775807}`
		require.NoError(f, checkCommand([]byte(command)))
		f.Add(command)
	}
	f.Add(`{"item":"tea","change":-1}`) // leaves the stock empty
	f.Fuzz(func(t *testing.T, command string) {
		if checkCommand([]byte(command)) != nil {
			return
		}
		original, restored := &stock{}, &stock{}
		apply(t, original, command)
		apply(t, restored, `{"item":"stale","change":1,"slot":1}`)
		write, err := original.Snapshot()
		require.NoError(t, err)
		var snapshot bytes.Buffer
		require.NoError(t, write(&snapshot))
		require.NoError(t, restored.Restore(&snapshot))
		require.Equal(t, original.data, restored.data)
	})
}

func TestUnfinishedBodyEndsItsConnection(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		listener, err := node.Listen("tcp", ":80")
		require.NoError(t, err)
		web := &http.Server{Handler: limitBodyTime(new(api).routes())}
		go web.Serve(listener)
		defer web.Close()
		conn, err := w.Join("client").DialContext(t.Context(), "tcp", "a:80")
		require.NoError(t, err)
		defer conn.Close()
		_, err = io.WriteString(conn, "POST /stock/tea HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n{")
		require.NoError(t, err)
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(2*requestTimeout)))
		answer, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Contains(t, string(answer), "400 Bad Request")
	})
}

func TestBadRequestsAreRefusedWithTheCause(t *testing.T) {
	for _, c := range []struct{ item, body, want string }{
		{"tea", "change=5", "must be JSON"},
		{"tea", `{"add":5}`, `unknown field "add"`},
		{"tea", `{"change":1,"slot":9}`, `unknown field "slot"`},
		{"tea", `{}`, "change is 0"},
		{"tea", `{"change":9223372036854775807}`, "to 1000000000"},
		{"t%E9", `{"change":1}`, "not UTF-8"},
		{strings.Repeat("x", 101), `{"change":1}`, "1 to 100"},
	} {
		w := httptest.NewRecorder()
		new(api).routes().ServeHTTP(w, httptest.NewRequest("POST", "/stock/"+c.item, strings.NewReader(c.body)))
		require.Equal(t, 400, w.Code, c.body)
		require.Contains(t, w.Body.String(), c.want)
	}
}
