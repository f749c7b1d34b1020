package behaviour

// This file has the state machine and the storage of the families that use Raft's interfaces.

import (
	"context"
	"encoding/binary"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// A tallyMachine counts how often each command was applied.
type tallyMachine struct {
	mu    sync.Mutex
	state []byte // one byte for each command, and then padding that makes snapshots larger
	wait  func() // blocks while the machine hangs
}

func (m *tallyMachine) Apply(commands []raft.Command) error {
	m.wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, command := range commands {
		m.state[binary.BigEndian.Uint32(command.Data)]++
	}
	return nil
}

func (m *tallyMachine) Snapshot() (func(io.Writer) error, error) {
	state := slices.Clone(m.state)
	return func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	}, nil
}

func (m *tallyMachine) Restore(r io.Reader) error {
	state := make([]byte, len(m.state))
	_, err := io.ReadFull(r, state)
	m.mu.Lock()
	defer m.mu.Unlock()
	copy(m.state, state)
	return err
}

func (m *tallyMachine) Query(_ context.Context, query []byte) ([]byte, error) {
	return []byte{m.timesApplied(int(binary.BigEndian.Uint32(query)))}, nil
}

func (m *tallyMachine) timesApplied(command int) byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state[command]
}

// tallyCommand returns the command with the number i, followed by size bytes.
func tallyCommand(i, size int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(i)), make([]byte, size)...)
}

// A slowLog is the storage of a machine, at the speed of its disk.
type slowLog struct {
	raft.Storage
	p *process
}

func (l slowLog) Save(b raft.Batch) error {
	l.p.sync()
	return l.Storage.Save(b)
}

// log returns the log of a group. It is in memory, and lasts as long as the disk of the machine.
func (p *process) log(group string) slowLog {
	if p.disk.logs == nil {
		p.disk.logs = map[string]*raft.MemoryStorage{}
	}
	logs := p.disk.logs
	if logs[group] == nil {
		logs[group] = raft.NewMemoryStorage()
	}
	return slowLog{logs[group], p}
}

// wal is like log, with files.
func (p *process) wal(group string) slowLog {
	if p.disk.dir == "" {
		p.disk.dir = p.c.directory()
	}
	log := started(wal.Open(filepath.Join(p.disk.dir, group), wal.Config{}))
	p.files = append(p.files, log)
	return slowLog{log, p}
}
