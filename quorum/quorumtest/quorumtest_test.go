package quorumtest_test

import (
	"iter"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/quorumtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func ExampleTestStorage() {
	_ = func(t *testing.T) { // the body of a test
		quorumtest.TestStorage(t, quorumtest.Config{
			Open:     func(string) (quorum.Storage, error) { return quorum.NewMemory(), nil },
			Volatile: true,
		})
	}
}

func TestMemory(t *testing.T) {
	quorumtest.TestStorage(t, quorumtest.Config{Open: func(string) (quorum.Storage, error) { return quorum.NewMemory(), nil }, Volatile: true})
}

// A faultyStorage is a Memory with one of the faults that the tests must find.
type faultyStorage struct {
	*quorum.Memory
	fault string
	disk  *quorum.Memory // what survives a loss of power
}

func (s faultyStorage) Put(key string, r quorum.Record) error {
	switch {
	case s.fault == "KeepsExpires":
		r.Expires = 0
	case s.fault == "KeepsAllFields" && r.Deleted:
		r.Value = nil
	case s.fault == "KeepsKeysApart":
		key = key[:min(len(key), 255)]
	}
	_ = s.disk.Put(key, r)
	return s.Memory.Put(key, r)
}

func (s faultyStorage) Delete(key string) error {
	if s.fault != "PowerLoss" {
		_ = s.disk.Delete(key)
	}
	return s.Memory.Delete(key)
}

func (s faultyStorage) Scan() iter.Seq2[quorum.Entry, error] {
	return func(yield func(quorum.Entry, error) bool) {
		scanned := 0
		for e, err := range s.Memory.Scan() {
			scanned++
			if !yield(e, err) || s.fault == "ScanHasAllPages" && scanned == 1000 {
				return
			}
		}
	}
}

func (s faultyStorage) SaveState(state []byte) error {
	_ = s.disk.SaveState(state)
	return s.Memory.SaveState(state)
}

// TestFaultyStorage has no fault unless TestFaultsAreFound runs it.
func TestFaultyStorage(t *testing.T) {
	quorumtest.TestStorage(t, quorumtest.Config{
		Open: func(string) (quorum.Storage, error) {
			return faultyStorage{quorum.NewMemory(), os.Getenv("QUORUMTEST_FAULT"), quorum.NewMemory()}, nil
		},
		Volatile:  true,
		LosePower: func(s quorum.Storage) (quorum.Storage, error) { return s.(faultyStorage).disk, nil },
	})
}

func TestFaultsAreFound(t *testing.T) {
	for _, fault := range []string{"KeepsExpires", "KeepsAllFields", "KeepsKeysApart", "ScanHasAllPages", "PowerLoss"} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "TestFaultyStorage")
		cmd.Env = append(os.Environ(), "QUORUMTEST_FAULT="+fault)
		output, _ := cmd.CombinedOutput()
		require.Contains(t, string(output), "--- FAIL: TestFaultyStorage/"+fault)
	}
}
