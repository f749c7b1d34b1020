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
				"The run has changed. If that is intended, run go -C verify run ./pictures, and check the text of docs/concepts.md.")
		})
	}
}

func TestEveryPictureIsDrawnAndShown(t *testing.T) {
	files, err := os.ReadDir(filepath.Join("..", folder))
	require.NoError(t, err)
	require.Len(t, files, len(pictures))
	page, err := os.ReadFile("../../docs/concepts.md")
	require.NoError(t, err)
	for _, p := range pictures {
		require.Contains(t, string(page), "(pictures/"+p.file+")")
	}
}
