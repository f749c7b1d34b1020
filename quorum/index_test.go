package quorum

import "github.com/parley-go/parley/quorum/internal/hashtree"

// WithIndex returns a Storage that keeps its own index, as that of package pebble does. The index
// begins with the records of a disk, also with those that s cannot read any more.
func WithIndex(s Storage, disk *Memory) Storage {
	indexed := storageWithIndex{s, &memoryIndex{}}
	for e := range disk.Scan() {
		indexed.index.set(e.Key, entryOf(e.Key, e.Record))
	}
	return indexed
}

type storageWithIndex struct {
	Storage
	index *memoryIndex
}

func (s storageWithIndex) Index() hashtree.Index { return s.index }
func (s storageWithIndex) KeepsExpires() bool    { return keepsExpires(s.Storage) }

func (s storageWithIndex) Put(key string, r Record) error {
	err := s.Storage.Put(key, r)
	if err == nil {
		s.index.set(key, entryOf(key, r))
	}
	return err
}

func (s storageWithIndex) Delete(key string) error {
	err := s.Storage.Delete(key)
	if err == nil {
		s.index.set(key, hashtree.Entry{})
	}
	return err
}
