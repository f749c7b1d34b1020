package agetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

const (
	manualPage    = "docs/performance.md"
	manualHeading = "\n## What grows with history\n"
	costsPhrase   = "Calls cost more" // in a row, it lets the cost of an operation grow in proportion to the age
)

// A Growth refers to a row of the table "What grows with history" in docs/performance.md. The figures
// come from that row, where they have the forms "20 bytes in memory", "20 bytes on disk" and
// "20 bytes encoded". A measure without a figure may not grow.
type Growth struct {
	Row     string  // the beginning of the first cell
	Times   float64 // how often each event adds the figure, on all nodes together
	Payload int     // the size of a command or message, for a figure such as "its size and 20 bytes on disk"
}

// An allowance is the growth that the manual states for a system.
type allowance struct {
	perEvent [measures]float64
	costs    bool
}

var (
	figure        = regexp.MustCompile(`(its \w+ and )?([\d,]+) bytes (in memory|on disk|encoded)`)
	measureByUnit = map[string]measure{"in memory": heap, "on disk": disk, "encoded": encoded}
)

// readManual finds the page from the folder of a test in any module.
func readManual() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		page, err := os.ReadFile(filepath.Join(dir, manualPage))
		if err == nil || dir == filepath.Dir(dir) {
			return string(page), err
		}
		dir = filepath.Dir(dir)
	}
}

func allowanceOf(manual string, growths []Growth) (allowed allowance, err error) {
	_, section, _ := strings.Cut(strings.ReplaceAll(manual, "\r", ""), manualHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	for _, g := range growths {
		rows := strings.Split(section, "\n| "+g.Row)
		if len(rows) != 2 {
			return allowed, fmt.Errorf("the table of growth in %s has %d rows that begin with %q", manualPage, len(rows)-1, g.Row)
		}
		row, _, _ := strings.Cut(rows[1], "\n")
		allowed.costs = allowed.costs || strings.Contains(row, costsPhrase)
		for _, match := range figure.FindAllStringSubmatch(row, -1) {
			bytes, err := strconv.Atoi(strings.ReplaceAll(match[2], ",", ""))
			if err != nil {
				return allowed, err
			}
			if match[1] != "" {
				bytes += g.Payload
			}
			allowed.perEvent[measureByUnit[match[3]]] += g.Times * float64(bytes)
		}
	}
	return allowed, nil
}
