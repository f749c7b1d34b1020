package firststart_test

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/firststart"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/internal/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const dir = "/data"

// usedDisk returns a disk on which a server has run.
func usedDisk(t *testing.T) *faultdisk.Disk {
	files := faultdisk.New(1)
	require.NoError(t, files.MakeDir(filepath.Join(dir, "state")))
	return files
}

// serve does what a server does from its start until the test ends.
func serve(t *testing.T, files disk.FS, answer firststart.Answer) {
	assert.NoError(t, files.MakeDir(filepath.Join(dir, "state")))
	assert.NoError(t, firststart.Discard(files, dir))
	for wait.Slept(t.Context(), 470*time.Millisecond) {
		if firststart.IsRequested(files, dir) {
			_ = firststart.Reply(files, dir, answer) // the command may have withdrawn its request
		}
	}
}

func TestAnswerArrivesQuickly(t *testing.T) {
	for answer, want := range map[firststart.Answer]string{
		firststart.Accepted: "",
		firststart.HasData:  "has data already",
		firststart.NoVoter:  "flag -voters",
	} {
		t.Run(string(answer), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				files, began := usedDisk(t), time.Now()
				go serve(t, files, answer)
				err := firststart.Request(t.Context(), files, dir)
				if want == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, want)
				}
				require.Less(t, time.Since(began), time.Second)
				require.Empty(t, files.Files())
			})
		})
	}
}

func TestRequestWaitsForAServerThatStarts(t *testing.T) {
	for name, files := range map[string]*faultdisk.Disk{"new directory": faultdisk.New(1), "used directory": usedDisk(t)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.AfterFunc(8*time.Second, func() { serve(t, files, firststart.Accepted) })
				require.NoError(t, firststart.Request(t.Context(), files, dir))
			})
		})
	}
}

func TestRequestWithoutAServerLeavesNothing(t *testing.T) {
	for _, test := range []struct {
		name, dir, want string
		limit           time.Duration
	}{
		{"no server", dir, "no server has answered", time.Minute},
		{"interrupted", dir, "deadline exceeded", time.Second},
		{"missing directory", "/other", "no server runs in /other", time.Minute},
		{"directory of a group", dir + "/state", "give its -dir", time.Minute},
		{"no directory", "", "give the -dir", time.Minute},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.limit)
				defer cancel()
				files := usedDisk(t)
				require.ErrorContains(t, firststart.Request(ctx, files, test.dir), test.want)
				require.Empty(t, files.Files())
			})
		})
	}
}

func TestAnswerToAKilledCommandDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := usedDisk(t)
		files.WriteFile(filepath.Join(dir, ".init-accepted"), nil)
		go serve(t, files, firststart.HasData)
		require.ErrorContains(t, firststart.Request(t.Context(), files, dir), "has data already")
		require.Empty(t, files.Files())
	})
}

func TestEachOfSeveralCommandsGetsAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := usedDisk(t)
		go serve(t, files, firststart.Accepted)
		var commands sync.WaitGroup
		for range 8 {
			commands.Go(func() { assert.NoError(t, firststart.Request(t.Context(), files, dir)) })
			time.Sleep(73 * time.Millisecond)
		}
		commands.Wait()
		require.Empty(t, files.Files())
	})
}

// A lateServer accepts a request at the last moment.
type lateServer struct{ disk.FS }

func (s lateServer) Remove(name string) error {
	_ = firststart.Reply(s.FS, dir, firststart.Accepted) // fails if there is no request
	return s.FS.Remove(name)
}

func TestAcceptedRequestIsNeverReportedAsAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.NoError(t, firststart.Request(t.Context(), lateServer{usedDisk(t)}, dir))
	})
}

// An otherUser may look into the directory, but not change it.
type otherUser struct{ disk.FS }

func (otherUser) Create(string) (disk.File, error) { return nil, fs.ErrPermission }

// A stranger may not even look.
type stranger struct{ disk.FS }

func (stranger) Stat(string) (disk.Info, error) { return disk.Info{}, fs.ErrPermission }

func TestWrongUserIsToldAtOnce(t *testing.T) {
	for name, files := range map[string]disk.FS{"no write": otherUser{usedDisk(t)}, "no read": stranger{usedDisk(t)}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				require.ErrorContains(t, firststart.Request(t.Context(), files, dir), "as the user of the server")
				require.Zero(t, time.Since(began))
			})
		})
	}
}
