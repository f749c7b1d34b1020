package jetstream_test

import (
	"net"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// A versionRaiser raises the version of requests with Fair from 2 to 3. An owner then refuses
// them, as one that does not know Fair refuses version 2.
type versionRaiser struct {
	net.Conn
	server *testServer
}

// fairRequest matches the four bytes of a short frame's header, and the version after them.
var fairRequest = regexp.MustCompile(`(?s)(\.owner\.[^\r]*\r\n\x01...)\x02`)

func (r versionRaiser) Dial(network, address string) (net.Conn, error) {
	conn, err := r.server.Dial(network, address)
	return versionRaiser{Conn: conn}, err
}

func (r versionRaiser) Write(data []byte) (int, error) {
	return r.Conn.Write(fairRequest.ReplaceAll(data, []byte("${1}\x03")))
}

func TestOwnerOfAnEarlierReleaseRefusesFair(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	owner, _ := connect(t, jetstream.Config{}, s)
	appendMany(t, owner, 1, nil)
	receive(t, consumeAll(t, owner, pubsub.Group{}))
	newer, _ := connect(t, jetstream.Config{}, versionRaiser{server: s})
	err := receive(t, consume(t, newer, pubsub.Group{Fair: true}, succeed))
	require.ErrorIs(t, err, pubsub.ErrNewerFormat)
	require.ErrorContains(t, err, "Group.Fair")
}
