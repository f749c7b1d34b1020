package codec

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type sample struct {
	number          int64
	small           int
	lenient, strict bool
	shared, copied  []byte
	text            string
	list            []uint64
}

func (s *sample) code(c *Codec) *Codec {
	c.Format(2, 3)
	Int(c, &s.number)
	Bounded(c, &s.small, 9)
	Bool(c, &s.lenient)
	StrictBool(c, &s.strict)
	Bytes(c, &s.shared)
	CopiedBytes(c, &s.copied, 1)
	String(c, &s.text, 1)
	FixedList(c, &s.list, 1)
	return c
}

const encoded = "\x03\xac\x02\x09\x01\x01\x01s\x01c\x01t\x01\x07\x00\x00\x00\x00\x00\x00\x00"

func TestBothDirections(t *testing.T) {
	want := sample{300, 9, true, true, []byte("s"), []byte("c"), "t", []uint64{7}}
	data := want.code(&Codec{}).Data
	require.Equal(t, encoded, string(data))
	var got sample
	require.True(t, got.code(Decoder(data)).Done())
	require.Equal(t, want, got)
	for n := range data {
		require.False(t, new(sample).code(Decoder(data[:n])).Done())
	}
	clear(data)
	require.Equal(t, "\x00c", string(got.shared)+string(got.copied))
}

func TestLimits(t *testing.T) {
	for name, test := range map[string]struct {
		at, value   byte
		done, newer bool
	}{
		"oldest format": {0, 2, true, false},
		"older format":  {0, 1, false, false},
		"newer format":  {0, 4, false, true},
		"large number":  {3, 10, false, false},
		"lenient bool":  {4, 2, true, false},
		"strict bool":   {5, 2, false, false},
		"long bytes":    {6, 99, false, false},
		"long list":     {12, 2, false, false},
	} {
		data := []byte(encoded)
		data[test.at] = test.value
		c := new(sample).code(Decoder(data))
		require.Equal(t, test.done, c.Done(), name)
		require.Equal(t, test.newer, c.IsNewer(), name)
	}
}

func TestByte(t *testing.T) {
	for _, want := range []byte{0, 127, 128, 255} {
		data := Append([]byte("prefix"), func(c *Codec) { Byte(c, &want) })
		require.Equal(t, append([]byte("prefix"), want), data)

		var got byte
		c := Decoder(data[len("prefix"):])
		Byte(c, &got)
		require.True(t, c.Done())
		require.Equal(t, want, got)

		Byte(c, &got)
		require.False(t, c.Done(), "the input has ended")
		require.Equal(t, want, got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(encoded))
	f.Fuzz(func(t *testing.T, data []byte) {
		var first, second sample
		if first.code(Decoder(data)).Done() {
			require.True(t, second.code(Decoder(first.code(&Codec{}).Data)).Done())
			require.Equal(t, first, second)
		}
	})
}

func TestFailedAllowsMoreData(t *testing.T) {
	c := new(sample).code(Decoder([]byte(encoded + "more")))
	require.False(t, c.Failed())
	require.Equal(t, "more", string(c.Data))
	require.True(t, new(sample).code(Decoder([]byte(encoded[:5]))).Failed())
}
