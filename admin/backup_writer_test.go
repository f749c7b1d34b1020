package admin

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A deadlineRecorder keeps the write deadline, and the one that held during the last write.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline, duringWrite time.Time
}

func (r *deadlineRecorder) SetWriteDeadline(deadline time.Time) error {
	r.deadline = deadline
	return nil
}

func (r *deadlineRecorder) Write(p []byte) (int, error) {
	r.duringWrite = r.deadline
	return r.ResponseRecorder.Write(p)
}

func TestABackupHasADeadlineOnlyDuringAWrite(t *testing.T) {
	recorder := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	_, err := (&backupWriter{ctx: t.Context(), w: recorder}).Write([]byte("data"))
	require.NoError(t, err)
	require.NotZero(t, recorder.duringWrite)
	require.Zero(t, recorder.deadline)
}
