// Package bodysize has the size that separates small bodies from large ones.
package bodysize

// MaxSmall is the largest body, in bytes, that transport/tcp sends on its stream for small bodies.
// raft/core, pbft and cache choose the sizes of their messages by it, so that urgent ones do not wait
// behind large ones.
const MaxSmall = 32 << 10
