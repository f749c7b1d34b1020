package jetstream_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

func asksFor(m *nats.Msg, offset int) bool {
	return bytes.Contains(m.Data, fmt.Appendf(nil, `"seq":%d,`, offset)) || bytes.Contains(m.Data, fmt.Appendf(nil, `"seq":%d}`, offset))
}

// withhold drops the requests for one message.
func (s *site) withhold(offset int) { s.relayIf(func(m *nats.Msg) bool { return !asksFor(m, offset) }) }

func TestFollowEndsAtTheFirstMessageAfterARestore(t *testing.T) {
	for _, added := range []int{1, 10, 20} {
		t.Run(fmt.Sprint(added, " new messages"), func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				restore := s.prepareLoss()
				replay, tail := s.follow(pubsub.Oldest), s.follow(pubsub.Offset(16))
				s.cut()
				restore()
				s.add("new", added)
				s.heal()
				replay.want(keyCounts{"kept": 5, "lost": 10}, pubsub.ErrRewound)
				tail.want(keyCounts{}, pubsub.ErrRewound)
				require.NotErrorIs(t, replay.err, pubsub.ErrDeleted, "after that error, Oldest must repeat nothing")
				s.follow(pubsub.Since(replay.last.Time.Add(1))).want(keyCounts{"new": added}, nil)
			})
		})
	}
}

func TestFollowEndsAfterARestoreThatFollowsItsFirstRequest(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		restore := s.prepareLoss()
		s.relayIf(func(*nats.Msg) bool {
			s.cut()
			return true
		})
		l := s.follow(pubsub.Since(time.Now()))
		restore()
		s.add("new", 20)
		s.heal()
		l.want(keyCounts{}, pubsub.ErrRewound)
	})
}

func TestFollowEndsAfterARestoreWhileItsBodyRuns(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		restore := s.prepareLoss()
		l := s.follow(pubsub.Oldest, func(m pubsub.Message) {
			if m.Offset == 15 {
				time.Sleep(9 * time.Second)
			}
		})
		restore()
		s.add("new", 20)
		l.want(keyCounts{"kept": 5, "lost": 10}, pubsub.ErrRewound)
	})
}

// moveReader connects the reader to another server, as in a cluster, so that it keeps its connection
// and sees no failure. regrow restores the topic and fills it again, while a request waits to be repeated.
func (s *site) moveReader(restore func()) (regrow func()) {
	other := &link{server: startInProcess(s.t, s.t.TempDir())}
	s.t.Cleanup(other.server.Shutdown)
	s.reader = other.connect(s.t, jetstream.Config{APIPrefix: "relay"})
	route := other.dial(s.t)
	forward := func(subject string, from, to *nats.Conn) {
		must(from.Subscribe(subject, func(m *nats.Msg) { _ = to.PublishMsg(m) })) // fails after a stop
		require.NoError(s.t, from.Flush())
	}
	connectServers := func() {
		forward("relay.>", route, s.conn)
		forward("_INBOX.>", s.conn, route)
		forward("parley.wake.>", s.conn, route)
	}
	connectServers()
	return func() {
		time.Sleep(time.Millisecond)
		restore()
		must(s.writer.AppendBatch(s.t.Context(), "orders", make([]pubsub.Record, 20)))
		s.heal()
		connectServers()
	}
}

func TestFollowEndsAfterARestoreWithinOneRequest(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		regrow := s.moveReader(s.prepareLoss())
		l := s.follow(pubsub.Oldest)
		s.withhold(16)
		must(s.writer.Append(t.Context(), "orders", "lost", nil))
		regrow()
		l.want(keyCounts{"kept": 5, "lost": 10}, pubsub.ErrRewound)
	})
}

// The backup has the message that the reader compares, but not the batch that waits for the comparison.
func TestFollowEndsAfterARestoreDuringItsComparison(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.add("kept", 5)
		regrow := s.moveReader(s.backUp())
		resume := make(chan struct{})
		l := s.follow(pubsub.Oldest, func(pubsub.Message) { <-resume })
		s.add("lost", 10)
		s.withhold(5)
		close(resume)
		regrow()
		l.want(keyCounts{"kept": 5, "lost": 10}, pubsub.ErrRewound)
	})
}

func TestFollowOfAnEmptiedTopicEndsAfterARestore(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		restore := s.prepareLoss()
		require.NoError(t, s.stream().Purge(t.Context()))
		l := s.follow(pubsub.Oldest)
		restore()
		l.want(keyCounts{}, nil)
		s.add("new", 1)
		l.want(keyCounts{}, pubsub.ErrRewound)
	})
}

func TestFollowOfARecreatedTopicEndsWithErrDeleted(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("old", 10)
		l := s.follow(pubsub.Oldest)
		s.cut()
		require.NoError(t, s.writer.DeleteTopic(t.Context(), "orders"))
		s.add("new", 20)
		s.heal()
		l.want(keyCounts{"old": 10}, pubsub.ErrDeleted)
	})
}

func TestFollowOutlastsRestartsFromEveryStart(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		loops := map[*loop]int{}
		for round := range 3 { // at first the topic does not exist
			loops[s.follow(pubsub.Oldest)] = 30
			loops[s.follow(pubsub.Offset(21))] = 10
			loops[s.follow(pubsub.Since(time.Now().Add(time.Hour)))] = 30 - 10*round
			s.restart()
			s.add("new", 10)
		}
		for l, n := range loops {
			l.want(keyCounts{"new": n}, nil)
		}
	})
}

func TestFollowOutlastsARestoreThatTakesNothingFromIt(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.add("kept", 5)
		behind, beyond := s.follow(pubsub.Oldest), s.follow(pubsub.Offset(16))
		restore := s.backUp()
		s.cut()
		s.add("lost", 5)
		restore()
		s.add("new", 20)
		s.heal()
		behind.want(keyCounts{"kept": 5, "new": 20}, nil)
		beyond.want(keyCounts{"new": 10}, nil)
	})
}

func TestFollowOutlastsTheDeletionOfItsLastMessage(t *testing.T) {
	for name, remove := range map[string]func(*site) error{
		"delete": func(s *site) error { return s.stream().DeleteMsg(s.t.Context(), 10) },
		"purge":  func(s *site) error { return s.stream().Purge(s.t.Context()) },
		"retention": func(s *site) error {
			config := s.stream().CachedInfo().Config
			config.MaxAge, config.Duplicates = 10*time.Second, time.Second
			_, err := must(js.New(s.conn)).UpdateStream(s.t.Context(), config)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.add("old", 10)
				early := s.follow(pubsub.Oldest)
				require.NoError(t, remove(s))
				time.Sleep(15 * time.Second)
				require.Less(t, s.stream().CachedInfo().State.Msgs, uint64(10))
				late := s.follow(pubsub.Offset(11))
				s.restart()
				time.Sleep(15 * time.Second)
				s.requests.Store(0)
				time.Sleep(10 * time.Second)
				require.LessOrEqual(t, s.requests.Load(), int64(2*11), "each loop polls once a second")
				s.restart()
				s.add("new", 1)
				early.want(keyCounts{"old": 10, "new": 1}, nil)
				late.want(keyCounts{"new": 1}, nil)
			})
		})
	}
}

// The first message is from a leader whose clock was ahead, so it has a later time than the second.
func TestFollowOutlastsALaggingLeader(t *testing.T) {
	for name, replicate := range map[string]func(*js.StreamInfo){
		"three replicas": func(info *js.StreamInfo) { info.Config.Replicas = 3 },
		"moving":         func(info *js.StreamInfo) { info.Cluster = &js.ClusterInfo{Replicas: []*js.PeerInfo{{Name: "b"}}} },
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				s.add("old", 1)
				lagging := s.stream().CachedInfo()
				lagging.State.LastTime = time.Now().Add(time.Hour)
				replicate(lagging)
				s.add("old", 1)
				early := s.follow(pubsub.Offset(2))
				s.relayIf(func(m *nats.Msg) bool {
					reply := &nats.Msg{Data: must(json.Marshal(lagging))}
					if !strings.Contains(m.Subject, "STREAM.INFO") {
						stored := lagging.State.LastTime.Format(time.RFC3339Nano)
						reply = &nats.Msg{Header: nats.Header{js.StreamHeader: {"parley=orders"}, js.SequenceHeader: {"1"}, js.TimeStampHeaer: {stored}}}
					}
					assert.NoError(t, m.RespondMsg(reply))
					return false
				})
				late := s.follow(pubsub.Offset(3))
				time.Sleep(time.Minute)
				s.heal()
				s.add("new", 1)
				early.want(keyCounts{"old": 1, "new": 1}, nil)
				late.want(keyCounts{"new": 1}, nil)
			})
		})
	}
}

// reportReplicas tells the reader that its stream has three replicas.
func (s *site) reportReplicas() {
	conn := s.conn
	s.relayIf(func(m *nats.Msg) bool {
		if !strings.Contains(m.Subject, "STREAM.INFO") {
			return true
		}
		// Both calls fail while the server stops.
		if reply, err := conn.Request(js.DefaultAPIPrefix+strings.TrimPrefix(m.Subject, "relay."), m.Data, time.Second); err == nil {
			_ = m.Respond(bytes.Replace(reply.Data, []byte(`"num_replicas":1`), []byte(`"num_replicas":3`), 1))
		}
		return false
	})
}

func TestFollowOfAReplicatedTopicEndsWhenThatHasGrownBackToItsStart(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		restore := s.prepareLoss()
		replay, late, tail := s.follow(pubsub.Oldest), s.follow(pubsub.Offset(10)), s.follow(pubsub.Offset(16))
		s.cut()
		restore()
		s.reportReplicas()
		s.add("new", 1)
		replay.want(keyCounts{"kept": 5, "lost": 10}, pubsub.ErrRewound)
		late.want(keyCounts{"lost": 6}, nil)
		s.add("new", 4)
		late.want(keyCounts{"lost": 6}, pubsub.ErrRewound)
		tail.want(keyCounts{}, nil)
		s.add("new", 20)
		tail.want(keyCounts{}, pubsub.ErrRewound)
	})
}

// The server's clock has been set back, or the previous leader's was ahead.
func TestFollowStartsBehindAMessageFromTheFuture(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("old", 1)
		info := s.stream().CachedInfo()
		info.TimeStamp = time.Now().Add(-time.Minute)
		s.relayIf(func(m *nats.Msg) bool {
			if !strings.Contains(m.Subject, "STREAM.INFO") {
				return true
			}
			assert.NoError(t, m.Respond(must(json.Marshal(info))))
			return false
		})
		l := s.follow(pubsub.Offset(2))
		s.cut() // so that the reader compares
		s.add("new", 1)
		s.heal()
		l.want(keyCounts{"new": 1}, nil)
	})
}

func TestFollowStartsBehindAMessageThatItCannotFetch(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.add("old", 1)
		l := s.follow(pubsub.Since(time.Now()))
		s.cut() // so that the reader compares
		s.add("new", 1)
		s.withhold(1)
		time.Sleep(30 * time.Second)
		l.want(keyCounts{"new": 1}, nil)
	})
}

func TestFollowDoesNotWaitForTheMessageBeforeItsStart(t *testing.T) {
	withSite(t, func(_ *testing.T, s *site) {
		s.add("old", 1)
		s.withhold(1)
		l := s.follow(pubsub.Since(time.Now()))
		s.add("new", 1)
		l.want(keyCounts{"new": 1}, nil)
	})
}

func TestCalmFollowFetchesEachMessageOnce(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("old", 1)
		l := s.follow(pubsub.Oldest)
		var gets counter
		s.relayIf(func(m *nats.Msg) bool {
			if strings.Contains(m.Subject, ".GET.") {
				gets.Add(1)
			}
			return true
		})
		for range 20 {
			s.add("new", 1)
		}
		l.want(keyCounts{"old": 1, "new": 20}, nil)
		require.EqualValues(t, 20, gets.Load())
	})
}

func TestSlowTransferToAReaderIsNotRepeated(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *server.Server) {
		const messages, size = 12, 300_000
		fill(t, s, messages, func(int) pubsub.Record { return pubsub.Record{Value: make([]byte, size)} })
		conn := (&link{server: s, bytesPerSecond: 500_000}).dial(t)
		broker := must(jetstream.Connect(conn, jetstream.Config{Replicas: 1}))
		defer broker.Close()
		for _, err := range broker.Read(t.Context(), "orders", pubsub.Oldest) {
			require.NoError(t, err)
		}
		require.EqualValues(t, messages, conn.Stats().InBytes/size)
	})
}
