package lb

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert/yaml"
	"github.com/stretchr/testify/require"
)

func TestPolicyIsReadFromFiles(t *testing.T) {
	policies := map[string]Policy{"": Weighted{}, "Consistent Hash (LoadFactor = 2)\n": ConsistentHash{LoadFactor: 2}, "consistent-hash": ConsistentHash{LoadFactor: 1.25}}
	for _, p := range []Policy{LatencyAware{}, PowerOfTwo{}, LeastConnections{}, RoundRobin{}, Weighted{}, Random{}, Maglev{}} {
		for _, separator := range []string{"-", "_", " ", ""} {
			policies[strings.ToUpper(strings.ReplaceAll(p.String(), "-", separator))] = p
		}
	}
	for text, want := range policies {
		file, err := json.Marshal(map[string]string{"policy": text})
		require.NoError(t, err)
		for _, unmarshal := range []func([]byte, any) error{json.Unmarshal, yaml.Unmarshal} {
			config := Config{Policy: Weighted{}}
			require.NoError(t, unmarshal(file, &config))
			b, err := New(config)
			require.NoError(t, err)
			require.Equal(t, want, b.config.Policy, text)
		}
	}
}

func TestInvalidPolicyNamesTheCause(t *testing.T) {
	for text, want := range map[string]string{
		"fastest": "must be latency-aware, power-of-two, ", "func": "must be latency-aware",
		"maglev load-factor=2": "no settings", "consistent-hash load=2": "must be load-factor",
		"consistent-hash load-factor=1": "above 1",
	} {
		_, err := New(Config{PolicyText: text})
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, want)
	}
}

func FuzzPolicyText(f *testing.F) {
	f.Add("consistent_hash load-factor=1.5")
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := New(Config{PolicyText: text}); err != nil {
			require.ErrorIs(t, err, ErrInvalid)
		}
	})
}

func TestNamesWithWhiteSpaceAreRefused(t *testing.T) {
	b, err := New(Config{}, Backend{Name: "in the middle"})
	require.NoError(t, err)
	for _, name := range []string{" b:80", "b:80\r", "\uFEFFb:80"} {
		_, newErr := New(Config{}, Backend{Name: name})
		_, watchErr := ResolveConfig{Resolver: DNS{Host: name, Port: 80}}.withDefaults()
		for _, err := range []error{newErr, watchErr, b.Set(Backend{Name: name})} {
			require.ErrorIs(t, err, ErrInvalid)
			require.ErrorContains(t, err, "white space")
		}
	}
}

func TestWhiteSpaceAroundZonesDoesNotCount(t *testing.T) {
	b, err := New(Config{Zone: "eu\n"}, Backend{Name: "near", Zone: " eu"}, Backend{Name: "far", Zone: "us"})
	require.NoError(t, err)
	require.Equal(t, 1, b.Stats().InUse)
}

func TestStatusAndCheckResultReadTheirJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := New(Config{}, Backend{Name: "a"})
		require.NoError(t, err)
		refused := errors.New("connection refused")
		checker, err := StartChecker(b, CheckConfig{Check: func(context.Context, Backend) error { return refused }})
		require.NoError(t, err)
		defer checker.Close()
		time.Sleep(time.Minute)

		type page struct {
			Status Status
			Result CheckResult
		}
		saved := page{slices.Collect(b.Backends())[0], slices.Collect(checker.Results())[0]}
		require.Same(t, refused, saved.Result.Err)
		text, err := json.Marshal(saved)
		require.NoError(t, err)
		require.Contains(t, string(text), `"Err":"connection refused"`)
		var loaded page
		require.NoError(t, json.Unmarshal(text, &loaded))
		require.Equal(t, Unhealthy, loaded.Status.State)
		require.Equal(t, "connection refused", loaded.Result.ErrText)
		require.ErrorIs(t, json.Unmarshal([]byte(`"gone"`), new(State)), ErrInvalid)
	})
}
