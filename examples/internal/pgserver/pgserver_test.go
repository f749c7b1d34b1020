package pgserver

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMissingProgramsAreReported(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := findPostgres(nil)
	assert.ErrorIs(t, err, ErrNotInstalled)
}
