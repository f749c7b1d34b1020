package pubsub_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

var deletionBackups = flag.Int("backup.deletions", 10, "the `number` of backups beside deletions")

const (
	jobWorkers    = 4
	idleTopics    = 20 // they make the cut of a backup longer
	resultsPerJob = 3
)

// The steps of a job, after those that append its results.
const (
	stepReject = resultsPerJob + iota // the first result becomes a dead letter
	stepArchive
	stepDeleteGroup // in every other job
	stepDeleteTopic
	stepsPerJob
)

func archiveTopic(worker int) string { return fmt.Sprint("archive-", worker) }
func resultsTopic(worker int) string { return fmt.Sprint("results-", worker) }

// resultValue is so large that the results of a job take two files.
func resultValue(job, i int) []byte { return fmt.Appendf(nil, "%d/%d%30000s", job, i, "") }

// runJobs lets each worker run one job after another, and prints how many steps it has finished.
func runJobs(ctx context.Context, broker *pubsub.Log) error {
	for i := range idleTopics { // a backup copies these first
		if _, err := broker.Append(ctx, fmt.Sprint("a-", i), "", make([]byte, 100<<10)); err != nil {
			return err
		}
	}
	if err := serveAdmin(broker); err != nil {
		return err
	}
	running, ctx := errgroup.WithContext(ctx)
	for worker := range jobWorkers {
		running.Go(func() error {
			for n := 0; ; n++ {
				if err := runJobStep(ctx, broker, worker, n/stepsPerJob, n%stepsPerJob); err != nil {
					return err
				}
				fmt.Println(worker, n+1)
			}
		})
	}
	return running.Wait()
}

func runJobStep(ctx context.Context, broker *pubsub.Log, worker, job, step int) (err error) {
	results := resultsTopic(worker)
	switch step {
	case stepReject:
		consuming, cancel := context.WithCancel(ctx)
		defer cancel()
		err = broker.Consume(consuming, results, pubsub.Group{Name: group, Logger: quiet}, func(context.Context, pubsub.Message) error {
			cancel()
			return retry.Permanent(errors.New("poison"))
		})
		if errors.Is(err, context.Canceled) {
			return nil
		}
	case stepArchive:
		_, err = broker.Append(ctx, archiveTopic(worker), "", fmt.Append(nil, job))
	case stepDeleteGroup:
		if job%2 == 0 {
			err = broker.DeleteGroup(ctx, results, group)
		}
	case stepDeleteTopic:
		err = broker.DeleteTopic(ctx, results)
	default:
		_, err = broker.Append(ctx, results, "key", resultValue(job, step))
	}
	return err
}

// Workers create, fill, archive and delete their topics without a pause. Each backup must succeed, and
// must have each job that was acknowledged before it began, either in its topic or in the archive.
func TestBackupsWhileTopicsAreDeletedAndCreatedAgain(t *testing.T) {
	var mu sync.Mutex
	var steps [jobWorkers]int
	acknowledged := func() [jobWorkers]int {
		mu.Lock()
		defer mu.Unlock()
		return steps
	}
	h, urls := newHistory(t), make(chan string, 1)
	var backups, withDeletedTopic int
	runAndKill(t, h, os.Args[0], roleJobs, t.TempDir(), func(line string) {
		if strings.HasPrefix(line, "http://") {
			urls <- line
			return
		}
		var worker, n int
		_, err := fmt.Sscan(line, &worker, &n)
		assert.NoError(t, err)
		mu.Lock()
		defer mu.Unlock()
		steps[worker] = n
	}, func(ctx context.Context) {
		var url string
		select {
		case url = <-urls:
		case <-ctx.Done():
			return
		}
		for ; backups < *deletionBackups || withDeletedTopic == 0; backups++ {
			before := acknowledged()
			d := fetchBackup(url, h)
			require.NoError(t, d.err)
			if checkRestoredJobs(t, d.data, before, acknowledged()) {
				withDeletedTopic++
			}
		}
	})
	jobs := 0
	for _, n := range acknowledged() {
		jobs += n / stepsPerJob
	}
	t.Logf("%d backups were restored beside %d deletions, and %d had a topic that was deleted during the download", backups, jobs, withDeletedTopic)
}

// checkRestoredJobs compares a backup with the steps that were acknowledged before it. It reports whether
// the backup has a topic whose deletion was acknowledged by its end.
func checkRestoredJobs(t *testing.T, backup []byte, before, after [jobWorkers]int) (hasDeleted bool) {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	require.NoError(t, pubsub.RestoreLog(t.Context(), dir, bytes.NewReader(backup)))
	damage, err := pubsub.VerifyLog(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, damage)
	broker, err := pubsub.OpenLog(dir, pubsub.LogConfig{Logger: quiet})
	require.NoError(t, err)
	defer broker.Close()
	read := func(topic string) (values [][]byte) {
		for m, err := range broker.Read(t.Context(), topic, pubsub.Oldest) {
			require.NoError(t, err)
			values = append(values, m.Value)
		}
		return values
	}
	for i := range idleTopics {
		require.Len(t, read(fmt.Sprint("a-", i)), 1)
	}
	for worker := range jobWorkers {
		job, step := before[worker]/stepsPerJob, before[worker]%stepsPerJob
		archive, results := read(archiveTopic(worker)), read(resultsTopic(worker))
		for i, value := range archive {
			require.Equal(t, fmt.Sprint(i), string(value))
		}
		if len(results) > 0 {
			var stored int
			_, err := fmt.Sscanf(string(results[0]), "%d/", &stored)
			require.NoError(t, err)
			require.GreaterOrEqual(t, stored, job, "a deleted topic has come back")
			require.LessOrEqual(t, stored, len(archive), "an earlier job is missing in the archive")
			for i, value := range results {
				require.True(t, bytes.Equal(resultValue(stored, i), value), "result %d of job %d is %.20q", i, stored, value)
			}
			hasDeleted = hasDeleted || stored < after[worker]/stepsPerJob
		}
		if len(archive) > job {
			continue
		}
		require.Len(t, archive, job)
		require.LessOrEqual(t, step, stepArchive, "job %d is missing in the archive", job)
		require.GreaterOrEqual(t, len(results), min(step, resultsPerJob), "job %d has lost results", job)
		if step > stepReject {
			letters := 0
			for letter, err := range broker.DeadLetters(t.Context(), resultsTopic(worker), group) {
				require.NoError(t, err)
				require.True(t, bytes.Equal(resultValue(job, letters), letter.Value))
				letters++
			}
			require.Positive(t, letters, "job %d has lost its dead letter", job)
		}
	}
	return hasDeleted
}
