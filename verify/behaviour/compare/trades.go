package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A trade accepts a loss of some measures in some situations of a family.
type trade struct {
	place      string // the file and the line
	name       string
	against    []string
	family     string
	measures   []string
	situations *regexp.Regexp
	gain       string
}

type tradeList []*trade

// of returns the trades that apply to one family in a comparison with a commit.
func (l tradeList) of(commit, family string) tradeList {
	return slices.DeleteFunc(slices.Clone(l), func(t *trade) bool {
		return t.family != family || !slices.Contains(t.against, commit)
	})
}

// covering returns the first trade that accepts a loss of the measure in the situation, or nil.
func (l tradeList) covering(measure, situation string) *trade {
	for _, t := range l {
		if slices.Contains(t.measures, measure) && t.situations.MatchString(situation) {
			return t
		}
	}
	return nil
}

// readTrades reads all files in a folder. Without a folder, there are no trades.
func readTrades(folder string) (tradeList, error) {
	if folder == "" {
		return nil, nil
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	var all tradeList
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(folder, file.Name()))
		if err != nil {
			return nil, err
		}
		trades, err := parseTrades(file.Name(), string(text))
		if err != nil {
			return nil, err
		}
		all = append(all, trades...)
	}
	return all, nil
}

// parseTrades reads the format that the comment of the package behaviour shows.
func parseTrades(file, text string) (tradeList, error) {
	var trades tradeList
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		place := fmt.Sprint(file, ":", i+1)
		field, value, _ := strings.Cut(line, ":")
		if field == "trade" {
			trades = append(trades, &trade{place: place})
		}
		if len(trades) == 0 {
			return nil, fmt.Errorf("%s: an entry must begin with the field trade", place)
		}
		err := trades[len(trades)-1].set(field, strings.TrimSpace(value))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
	}
	for _, t := range trades {
		if t.against == nil || t.family == "" || t.measures == nil || t.situations == nil || t.gain == "" {
			return nil, fmt.Errorf("%s: a trade needs the fields against, family, measures, situations and gain", t.place)
		}
	}
	return trades, nil
}

func (t *trade) set(field, value string) (err error) {
	if value == "" {
		return errors.New("a line must have a field, a colon and a value")
	}
	switch field {
	case "trade":
		t.name = value
	case "against":
		t.against = strings.Fields(value)
	case "family":
		t.family = value
	case "measures":
		t.measures = strings.Fields(value)
	case "situations":
		t.situations, err = regexp.Compile(value)
	case "gain":
		t.gain = value
	default:
		err = fmt.Errorf("there is no field %q", field)
	}
	return err
}
