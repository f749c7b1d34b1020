package disk

// Space is the size of a file system in bytes.
type Space struct {
	Free  int64 // what a process without privileges can still use
	Total int64
}
