package cli

import (
	"fmt"
	"io"
	"os"
)

const maxFileMiB = 16

// ReadSmallFile reads a token, keys or certificates. It refuses a file above 16 MiB, such as a backup
// that was named by mistake. The file may be a pipe.
func ReadSmallFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileMiB<<20+1))
	if len(data) > maxFileMiB<<20 {
		return nil, fmt.Errorf("%s is larger than %d MiB, which is the limit", path, maxFileMiB)
	}
	return data, err
}
