package vclock

// Append appends the encoding of s to b, with the values as appendValue writes them. The error
// is ErrTooLarge or that of appendValue.
//
// Deprecated: Use [Siblings.AppendBinary], and give T a method AppendBinary if it needs one.
func (s Siblings[T]) Append(b []byte, appendValue func(b []byte, value T) ([]byte, error)) ([]byte, error) {
	return s.appendWith(b, appendValue)
}

// Decode replaces s by what Append encoded. decodeValue may keep its argument. The error is
// ErrCorrupt, ErrNewerFormat or that of decodeValue, and s is unchanged then.
//
// Deprecated: Use [Siblings.UnmarshalBinary], and give T a method UnmarshalBinary if it needs one.
func (s *Siblings[T]) Decode(data []byte, decodeValue func(data []byte) (T, error)) error {
	return s.decodeWith(data, decodeValue)
}
