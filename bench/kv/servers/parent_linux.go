package servers

import (
	"os/exec"
	"syscall"
)

// killWithParent ends a process also if this one is killed.
func killWithParent(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
