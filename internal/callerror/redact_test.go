package callerror_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/callerror"
)

func TestRedactRedis(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"arguments", "ERR unknown command `auth`, with args beginning with: `hunter2`, ", "ERR unknown command `auth`"},
		{"URL", "dial tcp: address redis://app:hunter@2@localhost:6379: too many colons in address", "dial tcp: address xxxxx@localhost:6379: too many colons in address"},
		{"no password", "OOM command not allowed, on @user_script:6.", "OOM command not allowed, on @user_script:6."},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.EqualError(t, callerror.RedactRedis(errors.New(c.text)), c.want)
		})
	}
}
