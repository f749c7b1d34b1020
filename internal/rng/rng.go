// Package rng gives random numbers to those parts of the library for which the
// user has set no seed and no source.
//
// They come from the standard library. In a test that runs in package transport/sim
// they come from the seed of the simulation, so that the test can be repeated.
package rng

import (
	"crypto/rand"
	"encoding/base32"
	"encoding/binary"
	mathrand "math/rand/v2"
)

// simulated returns a number if the calling goroutine runs in a simulation.
//
// SetSimulated sets it while the process initialises.
var simulated func() (number uint64, ok bool)

// SetSimulated sets the source for goroutines that run in a simulation. For any other
// goroutine it returns false. SetSimulated may only be called while packages
// initialise, because it does not synchronize with Uint64 and Text.
func SetSimulated(source func() (number uint64, ok bool)) { simulated = source }

// Uint64 returns a random number. It is not for secrets.
func Uint64() uint64 {
	if simulated != nil {
		if number, ok := simulated(); ok {
			return number
		}
	}
	return mathrand.Uint64()
}

// Text returns 26 characters with 128 random bits, like crypto/rand.Text. Outside of a
// simulation they are fit for secrets.
func Text() string {
	if simulated != nil {
		if number, ok := simulated(); ok {
			next, _ := simulated()
			b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, number), next)
			return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b)
		}
	}
	return rand.Text()
}
