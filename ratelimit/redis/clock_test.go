package redis_test

import (
	"context"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// A clockedClient runs scripts on the real server, but the test's clock answers TIME and ends keys.
// The hash "expiries" has the time at which each key ends.
type clockedClient struct {
	*goredis.Client
	now time.Time
}

func newClockedClient(t *testing.T) *clockedClient {
	return &clockedClient{emptyDatabase(t), time.UnixMicro(1_800_000_000_000_042)}
}

func (c *clockedClient) sleep(d time.Duration) { c.now = c.now.Add(d) }

const clockedCommands = `
local server, now = redis, tonumber(table.remove(ARGV))
local commands = {}
function commands.TIME()
	return {tostring(math.floor(now / 1e6)), tostring(now % 1e6)}
end
function commands.GET(key)
	return now <= tonumber(server.call('HGET', 'expiries', key) or now) and server.call('GET', key)
end
function commands.SET(key, value, _, millis)
	server.call('HSET', 'expiries', key, now + millis * 1000)
	return server.call('SET', key, value)
end
local function call(name, ...)
	return commands[name](...)
end
local redis = {call = call, pcall = call, error_reply = server.error_reply}
`

func (c *clockedClient) Eval(ctx context.Context, script string, keys []string, args ...any) *goredis.Cmd {
	return c.Client.Eval(ctx, clockedCommands+script, keys, append(args, c.now.UnixMicro())...)
}

// EvalSha knows no script, so that the caller uses Eval.
func (c *clockedClient) EvalSha(context.Context, string, []string, ...any) *goredis.Cmd {
	return goredis.NewCmdResult(nil, goredis.ErrNoScript)
}
