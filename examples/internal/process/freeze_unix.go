//go:build unix

package process

import "syscall"

// CanFreeze reports whether this system supports Freeze and Resume.
const CanFreeze = true

// Freeze sends SIGSTOP. The process keeps its connections open, and does nothing until Resume.
func (p *Process) Freeze() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume sends SIGCONT.
func (p *Process) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
