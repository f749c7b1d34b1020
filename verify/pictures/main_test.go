package main

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPicturesShowTheirRuns(t *testing.T) {
	for _, p := range pictures {
		t.Run(p.file, func(t *testing.T) {
			saved, err := os.ReadFile(filepath.Join("..", folder, p.file))
			require.NoError(t, err)
			require.NoError(t, xml.Unmarshal(saved, new(struct{})))
			require.Equal(t, string(saved), p.render(t),
				"The run has changed. If that is intended, run go -C verify run ./pictures, and check the text around the picture.")
		})
	}
}

func TestEveryPictureIsDrawnAndShown(t *testing.T) {
	files, err := os.ReadDir(filepath.Join("..", folder))
	require.NoError(t, err)
	require.Len(t, files, len(pictures))
	var pages []byte
	for _, name := range []string{"concepts.md", "overload.md", "resilience.md"} {
		page, err := os.ReadFile(filepath.Join("../../docs", name))
		require.NoError(t, err)
		pages = append(pages, page...)
	}
	for _, p := range pictures {
		require.Contains(t, string(pages), "(pictures/"+p.file+")")
	}
}
