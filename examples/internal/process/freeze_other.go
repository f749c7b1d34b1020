//go:build !unix

package process

import "errors"

// CanFreeze reports whether this system supports Freeze and Resume.
const CanFreeze = false

// Freeze returns errors.ErrUnsupported.
func (p *Process) Freeze() error { return errors.ErrUnsupported }

// Resume returns errors.ErrUnsupported.
func (p *Process) Resume() error { return errors.ErrUnsupported }
