package realkafka

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The backlog has 600 MiB. The collector's trace tells the live heap of the consumer's process.
func TestABacklogOfManyPartitionsFitsTheBudget(t *testing.T) {
	needLong(t)
	const partitions, keys, rounds = 100, 2000, 38
	t.Setenv("GODEBUG", "gctrace=1")
	for name, codec := range map[string]kgo.CompressionCodec{"plain": kgo.NoCompression(), "compressed": kgo.SnappyCompression()} {
		t.Run(name, func(t *testing.T) {
			o := createTopic(t, partitions)
			defer o.remove(o.name)
			o.client = o.newClient(kgo.ProducerBatchCompression(codec))
			for round := range rounds {
				records := o.records(round*keys, keys, keys)
				for _, r := range records {
					r.Value = fmt.Appendf(nil, "%-8192s", r.Value)
				}
				o.send(records...)
			}
			for _, limit := range []string{"off", "200MiB"} {
				t.Setenv("GOMEMLIMIT", limit)
				j := newJournal(o.withNewGroup(), keys)
				child := j.spawn(os.Args[0], "")
				j.awaitEnded(3 * keys)
				status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", child.Process.Pid))
				require.NoError(t, err)
				end(child, syscall.SIGTERM)
				live, resident := largest(`->(\d+) MB,`, j.log.String()), largest(`VmHWM:\s*(\d+)`, string(status))>>10
				t.Logf("GOMEMLIMIT=%s: peaks of %d MiB alive and %d MiB resident", limit, live, resident)
				require.Positive(t, live)
				require.Less(t, live, 256)
				commits := j.commits()
				require.Len(t, commits, partitions)
				for _, p := range commits {
					require.Positive(t, p.Offset, "partition %d starves", p.Partition)
				}
			}
		})
	}
}

// largest returns the largest number that the group of a pattern finds in a text.
func largest(pattern, text string) (most int) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		n, _ := strconv.Atoi(match[1])
		most = max(most, n)
	}
	return most
}
