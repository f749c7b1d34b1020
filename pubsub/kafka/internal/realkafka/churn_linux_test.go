package realkafka

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/kafka"
	"github.com/parley-go/parley/retry"
)

var (
	churnRuns = flag.Int("churn", 1, "how many `runs` TestChurn makes")
	churnSeed = flag.Uint64("seed", 1, "the `seed` of the first run of TestChurn")
)

// The variables that make the test program a consumer.
const (
	childTopic     = "CONSUMER_TOPIC"
	childGroup     = "CONSUMER_GROUP"
	childBrokers   = "CONSUMER_BROKERS"
	childPostpones = "CONSUMER_POSTPONES" // a key
)

// runChild consumes until SIGTERM. It prints "begin N" and "end N" for each record.
func runChild() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	group := pubsub.Group{
		Name: os.Getenv(childGroup), Concurrent: 8, Lease: 3 * time.Second, Grace: 10 * time.Second, MaxDeliveries: 100,
		Backoff: retry.Constant(500 * time.Millisecond), Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	}
	err := kafka.Consume(ctx, os.Getenv(childTopic), group, func(_ context.Context, m pubsub.Message) error {
		n := numberOf(m)
		if m.Key == os.Getenv(childPostpones) {
			return pubsub.Postpone(nil, time.Hour)
		}
		fmt.Println("begin", n)
		pass(10 * time.Millisecond)
		if n%97 == 96 && m.Delivery == 1 {
			return errors.New("once")
		}
		fmt.Println("end", n)
		return nil
	}, kgo.SeedBrokers(strings.Split(os.Getenv(childBrokers), ",")...))
	fmt.Fprintln(os.Stderr, "result:", err)
}

// A journal is the file to which all consumer processes of a topic append their output.
type journal struct {
	*topic
	file *os.File
	log  output
	keys int
}

func newJournal(o *topic, keys int) *journal {
	file, err := os.OpenFile(filepath.Join(o.t.TempDir(), "journal"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(o.t, err)
	j := &journal{topic: o, file: file, keys: keys}
	o.t.Cleanup(func() {
		file.Close()
		if o.t.Failed() {
			o.t.Log(&j.log)
		}
	})
	return j
}

func (j *journal) spawn(program, postponedKey string) *exec.Cmd {
	cmd := command(program)
	cmd.Env = append(os.Environ(), childTopic+"="+j.name, childGroup+"="+j.group,
		childBrokers+"="+strings.Join(servers.brokers(), ","), childPostpones+"="+postponedKey)
	cmd.Stdout, cmd.Stderr = j.file, &j.log
	require.NoError(j.t, cmd.Start())
	j.t.Cleanup(func() { end(cmd, syscall.SIGKILL) })
	return cmd
}

// check fails if a key has gone back or has skipped a record. It counts the records that have ended.
func (j *journal) check() (ended, repeats int) {
	text, err := os.ReadFile(j.file.Name())
	require.NoError(j.t, err)
	latest, done := map[int]int{}, map[int]bool{}
	for line := range strings.Lines(string(text)) {
		event, number, _ := strings.Cut(line, " ")
		number, isWhole := strings.CutSuffix(number, "\n")
		n, _ := strconv.Atoi(number)
		switch {
		case !isWhole:
		case event == "begin":
			require.GreaterOrEqual(j.t, n, latest[n%j.keys], "the key has gone back")
			require.True(j.t, n < j.keys || done[n-j.keys], "record %d runs before its predecessor has ended", n)
			latest[n%j.keys] = n
		case done[n]:
			repeats++
		default:
			done[n] = true
		}
	}
	return len(done), repeats
}

func (j *journal) awaitEnded(n int) {
	j.t.Helper()
	await(j.t, fmt.Sprint(n, " records have ended"), func() bool {
		ended, _ := j.check()
		return ended >= n
	})
}

// startLoad produces a record for each key in each interval. stop returns the number of records.
func (o *topic) startLoad(keys int, interval time.Duration) (stop func() int) {
	stopping, produced := make(chan struct{}), make(chan int)
	go func() {
		for n := keys; ; n += keys {
			assert.NoError(o.t, o.client.ProduceSync(o.t.Context(), o.records(n-keys, keys, keys)...).FirstErr())
			select {
			case <-time.After(interval):
			case <-stopping:
				produced <- n
				return
			}
		}
	}()
	stop = sync.OnceValue(func() int {
		close(stopping)
		return <-produced
	})
	o.t.Cleanup(func() { stop() })
	return stop
}

// Each run kills a broker and consumers, and stops others in order. With the flag -released, a
// third of the consumers are of that release.
func TestChurn(t *testing.T) {
	needBrokers(t)
	for seed := *churnSeed; seed < *churnSeed+uint64(*churnRuns); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runChurn(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func runChurn(t *testing.T, random *rand.Rand) {
	j := newJournal(createTopic(t, 2+random.IntN(5)), []int{7, 50}[random.IntN(2)])
	spawn := func() *exec.Cmd {
		if random.IntN(3) == 0 && *released != "" {
			return j.spawn(*released, "")
		}
		return j.spawn(os.Args[0], "")
	}
	children := []*exec.Cmd{spawn(), spawn(), spawn()}
	stopLoad := j.startLoad(j.keys, time.Duration(j.keys)*10*time.Millisecond)
	j.awaitEnded(100)
	replace := func(signal syscall.Signal) {
		pass(time.Duration(random.IntN(3000)) * time.Millisecond)
		i := random.IntN(len(children))
		end(children[i], signal)
		children[i] = spawn()
	}
	broker := 1 + random.Int32N(3)
	replace(syscall.SIGTERM)
	replace(syscall.SIGKILL)
	servers.stop(t, broker, syscall.SIGKILL)
	replace(syscall.SIGKILL)
	servers.start(t, broker)
	replace(syscall.SIGKILL)
	replace(syscall.SIGTERM)
	produced := stopLoad()
	j.awaitEnded(produced)
	j.awaitCommitted(int64(produced))
	j.awaitReplicas(3)
	ended, repeats := j.check()
	require.Equal(t, produced, ended)
	for line := range strings.Lines(j.log.String()) {
		require.False(t, strings.HasPrefix(line, "result:") && !strings.Contains(line, "signal"), line)
	}
	t.Logf("%d records, %d keys, %d partitions, %d repeats", produced, j.keys, j.partitions, repeats)
}

// A postponed key keeps the offset of the commit at 0, so only the metadata says what is settled.
func TestAnUpgradeAndARollbackRepeatNothing(t *testing.T) {
	if *released == "" {
		t.Skip("needs the flag -released")
	}
	t.Parallel()
	const keys, each = 10, 20
	j := newJournal(createTopic(t, 2), keys)
	programs := []string{*released, os.Args[0], *released, os.Args[0]}
	for i, program := range programs {
		j.produce(i*each, each, keys)
		child := j.spawn(program, "0")
		j.awaitEnded((i + 1) * (each - each/keys))
		end(child, syscall.SIGTERM)
	}
	j.spawn(*released, "")
	j.awaitCommitted(int64(len(programs) * each))
	ended, repeats := j.check()
	require.Equal(t, len(programs)*each, ended)
	require.Zero(t, repeats)
	require.NotContains(t, j.log.String(), "ignoring the metadata")
}
