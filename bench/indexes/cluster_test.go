package indexes

import (
	"encoding/gob"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A member is the process of one voter.
type member struct {
	id  int
	in  *gob.Encoder
	out *gob.Decoder
}

// members is the side of the table.
type members []member

// buildWith compiles this program with another toolchain, and returns its path.
func buildWith(b *testing.B, toolchain string) string {
	program := filepath.Join(b.TempDir(), "member")
	build := exec.Command("go", "test", "-c", "-o", program, ".")
	build.Env = append(build.Environ(), "GOTOOLCHAIN="+toolchain)
	output, err := build.CombinedOutput()
	require.NoError(b, err, "%s", output)
	return program
}

func listen(b *testing.B) *net.TCPListener {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(b, err)
	return l
}

// startMembers returns when all members have the rows. They end with the benchmark.
func startMembers(b *testing.B, program string, rows int) (all members) {
	var listeners []*net.TCPListener
	var seeds []string
	for range voters {
		l := listen(b)
		listeners = append(listeners, l)
		seeds = append(seeds, l.Addr().String())
	}
	for i, l := range listeners {
		config := memberConfig{Number: i, Seeds: seeds, Dir: b.TempDir(), Users: population(rows)}
		all = append(all, startMember(b, program, l, config))
	}
	all.run(b, job{Call: byEmail, Callers: 1}) // the first member answers after its fill
	return all
}

func startMember(b *testing.B, program string, l *net.TCPListener, config memberConfig) member {
	defer l.Close()
	socket, err := l.File()
	require.NoError(b, err)
	defer socket.Close()
	cmd := exec.Command(program)
	cmd.Env = append(cmd.Environ(), memberVariable+"=1")
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(b, err)
	out, err := cmd.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	m := member{cmd.Process.Pid, gob.NewEncoder(in), gob.NewDecoder(out)}
	require.NoError(b, m.in.Encode(config))
	return m
}

func (m member) begin(b *testing.B, j job) { require.NoError(b, m.in.Encode(j)) }

func (m member) await(b *testing.B) (result outcome) {
	require.NoError(b, m.out.Decode(&result), "a member has ended")
	return result
}

func (all members) run(b *testing.B, j job) outcome {
	if j.Callers == 1 {
		return all.runInTurn(b, j)
	}
	return all.runTogether(b, j)
}

// runInTurn lets each member do the job for a share of its time.
func (all members) runInTurn(b *testing.B, j job) (total outcome) {
	j.Length /= time.Duration(len(all))
	for _, m := range all {
		m.begin(b, j)
		total.append(m.await(b))
	}
	return total
}

// runTogether gives each member a share of the callers.
func (all members) runTogether(b *testing.B, j job) (total outcome) {
	for i, m := range all {
		share := j
		share.Callers = (j.Callers + i) / len(all)
		m.begin(b, share)
	}
	for _, m := range all {
		result := m.await(b)
		total.Times = append(total.Times, result.Times...)
		total.Elapsed = max(total.Elapsed, result.Elapsed)
	}
	return total
}

func (all members) processes(*testing.B) (ids []int) {
	for _, m := range all {
		ids = append(ids, m.id)
	}
	return ids
}

func (members) settle(*testing.B) {}
