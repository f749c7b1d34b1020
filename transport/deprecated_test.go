package transport_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func TestSharerDeliversACopy(t *testing.T) {
	a, b := joinTwo()
	defer a.Close()
	defer b.Close()
	sender, ok := transport.SharerOf(a)
	require.True(t, ok)
	receiver, ok := transport.SharerOf(b)
	require.True(t, ok)
	got := make(chan string, 1)
	receiver.ReceiveShared("s", func(from string, body []byte, shared bool) {
		got <- fmt.Sprintf("%s %s %v", from, body, shared)
	})
	require.NoError(t, sender.SendShared("b", "s", []byte("hi")))
	require.Equal(t, "a hi false", <-got)

	_, ok = transport.SharerOf(struct{ transport.Sharer }{sender})
	require.False(t, ok, "a wrapper may have a Send of its own")
}
