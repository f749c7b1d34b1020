package configtext

import (
	"fmt"
	"io"
	"os"
)

// maxFile is far more than a bundle of all public authorities needs.
const maxFile = 16 << 20

// ReadFile is os.ReadFile for a token, a key or certificates. It refuses a file of more than 16 MiB.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() <= maxFile {
		content, err := io.ReadAll(io.LimitReader(f, maxFile+1)) // a pipe or a device has no size
		if len(content) <= maxFile {
			return content, err
		}
	}
	return nil, fmt.Errorf("%s has more than %d MiB, which is the limit for a token, a key or certificates", path, maxFile>>20)
}
