//go:build !linux

package servers

import "os/exec"

// killWithParent does nothing on this system.
func killWithParent(*exec.Cmd) {}
