//go:build !(darwin || dragonfly || freebsd || linux || windows)

package disk

import "errors"

// SpaceOf returns errors.ErrUnsupported, because package syscall cannot ask these systems.
func SpaceOf(string) (Space, error) { return Space{}, errors.ErrUnsupported }
