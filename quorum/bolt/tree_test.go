package bolt

import (
	"encoding/binary"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// damageOpenFile changes all pages of one kind.
func damageOpenFile(t *testing.T, s *Storage, kind uint64, damage func(page []byte)) {
	data := readFile(t, s.path)
	for at := 0; at < len(data); at += goldenPageSize {
		if page := data[at:][:goldenPageSize]; uint16At(page, 8) == kind {
			damage(page)
		}
	}
	file, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = file.Write(data)
	require.NoError(t, err)
	require.NoError(t, file.Close())
}

func TestPagesThatAreDamagedAfterOpenCauseErrors(t *testing.T) {
	const firstChild = pageHeaderSize + 8
	damages := []struct {
		name   string
		kind   uint64
		damage func(page []byte)
	}{
		{"cycle", branchPage, func(p []byte) { copy(p[firstChild:], p[:8]) }},
		{"wrong child", branchPage, func(p []byte) { copy(p[firstChild:][:8], p[firstChild+elementSize:]) }},
		{"missing child", branchPage, func(p []byte) { binary.NativeEndian.PutUint64(p[firstChild:], 1<<60) }},
		{"long page", branchPage, func(p []byte) { binary.NativeEndian.PutUint32(p[12:], 1<<20) }},
		{"low count", leafPage, func(p []byte) { binary.NativeEndian.PutUint16(p[10:], 2) }},
		{"no count", leafPage, func(p []byte) { clear(p[10:12]) }},
		{"zeros", leafPage, func(p []byte) { clear(p) }},
	}
	key := goldenEntries()[0].Key
	calls := map[string]func(s *Storage) error{
		"Get":    func(s *Storage) error { _, err := s.Get(key); return err },
		"Scan":   func(s *Storage) error { _, err := scan(s); return err },
		"Put":    func(s *Storage) error { return s.Put(key, record("new")) },
		"Delete": func(s *Storage) error { return s.Delete(key) },
	}
	for _, d := range damages {
		for name, call := range calls {
			t.Run(d.name+"/"+name, func(t *testing.T) {
				s := open(t, writeFile(t, golden(t, "release3")))
				damageOpenFile(t, s, d.kind, d.damage)
				err := call(s)
				require.ErrorIs(t, err, quorum.ErrCorrupt)
				require.ErrorContains(t, err, "open the file again")
			})
		}
	}
}

func numberedKey(i int) string { return fmt.Sprintf("key-%06d", i) }

// fill stores a record under n keys.
func fill(t testing.TB, s *Storage, n int, r quorum.Record) {
	var b batch
	for i := range n {
		data, err := r.MarshalBinary()
		require.NoError(t, err)
		b.writes = append(b.writes, write{bucket: recordsBucket, key: numberedKey(i), value: appendChecksum(numberedKey(i), data)})
	}
	require.NoError(t, s.update(b.apply))
}

func BenchmarkGet(b *testing.B) {
	const keys = 100_000
	s, err := Open(b.TempDir()+"/quorum.db", Config{})
	require.NoError(b, err)
	defer s.Close()
	fill(b, s, keys, record(string(make([]byte, 100))))
	for i := 0; b.Loop(); i = (i + 7919) % keys {
		if _, err := s.Get(numberedKey(i)); err != nil {
			b.Fatal(err)
		}
	}
}
