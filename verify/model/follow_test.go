package model

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
)

// runsPerShape is the default of SIM_SEEDS.
const runsPerShape = 300

// TestRecordedRuns checks that the model allows each step of random runs of the real core.
func TestRecordedRuns(t *testing.T) {
	needSpin(t)
	first, count := numberFromEnv(t, "SIM_SEED", 1), numberFromEnv(t, "SIM_SEEDS", runsPerShape)
	for _, s := range []shape{
		{"abc", "abc"},
		{"abcd", "abcd"},
		{"abcde", "abcde"},
		{"abc", "bcd"},
		{"bcd", "abc"},
		{"abc", "abcd"},
		{"abc", "abcde"},
		{"abc", "ab"},
	} {
		t.Run(s.oldVoters+" to "+s.newVoters, func(t *testing.T) {
			var runs [][]modelStep
			var failure error
			for seed := first; seed < first+count; seed++ {
				steps, err := recordRun(t, s, seed)
				runs = append(runs, steps)
				failure = cmp.Or(failure, err)
			}
			require.NoError(t, follow(t, s, first, runs)) // comes first, because it shows why a Core has stopped
			require.NoError(t, failure)
			steps := countSteps(runs)
			t.Logf("%d steps of %d runs: %d elections, %d commits, %d lost disks, %d registrations, %d ends of a change",
				len(slices.Concat(runs...)), len(runs), steps[wins], steps[commits], steps[losesDisk], steps[registers], steps[finishesChange])
			if count >= runsPerShape {
				require.NoError(t, checkVariety(s, steps))
			}
		})
	}
}

// Random runs hardly ever reach this step: a has dropped its first entry, and has it again after a restart.
func TestRecordedRunWithADroppedLog(t *testing.T) {
	needSpin(t)
	s := shape{"abcde", "abcde"}
	r := newRecorder(newGroup(t, s.nodes(), s.oldVoters), s)
	r.tickAndSettle("a", among("abcd", elections...))
	r.tickAndSettle("e", among("bcde", elections...)) // e learns of term 1
	r.tickAndSettle("e", among("bcde", elections...))
	r.tickAndSettle("e", among("ae", core.MsgHeartbeat))
	a := r.nodes["a"]
	require.Zero(t, a.LastIndex())
	r.crash(a)
	require.Equal(t, uint64(1), a.LastIndex())
	runs := [][]modelStep{r.modelSteps()}
	require.Equal(t, 1, countSteps(runs)[reloadsLog])
	require.NoError(t, follow(t, s, 1, runs))
}

// tickAndSettle lets the next timer of a node fire, finishes all saves, and loses the messages that are not selected.
func (r *recorder) tickAndSettle(name string, selected filter) {
	n := r.nodes[name]
	r.observe(n, n.tick)
	for {
		for n.batch != nil {
			r.finishSave(n)
		}
		r.inTransit = r.hold(selected)
		if len(r.inTransit) == 0 {
			return
		}
		m := r.inTransit[0]
		r.inTransit = r.inTransit[1:]
		r.receive(m)
		n = r.nodes[m.To]
	}
}

func TestRecordingThatShowsNothingFails(t *testing.T) {
	needSpin(t)
	s := shape{"abc", "ab"}
	require.ErrorIs(t, follow(t, s, 1, nil), errEmptyRecording)
	require.ErrorIs(t, follow(t, s, 1, [][]modelStep{{}, {}}), errEmptyRecording)
	require.ErrorContains(t, follow(t, s, 1, [][]modelStep{{{kind: '?'}}}), "unknown step")
	all := []modelStep{{kind: wins}, {kind: commits}, {kind: losesDisk}, {kind: registers}, {kind: finishesChange}}
	require.NoError(t, checkVariety(s, countSteps([][]modelStep{all})))
	for i := range all {
		require.Error(t, checkVariety(s, countSteps([][]modelStep{all[:i], all[i+1:]})))
	}
}

func TestRefusalNamesItsSeedAndItsSteps(t *testing.T) {
	needSpin(t)
	campaign := modelStep{kind: campaigns, disk: 1, ballot: 1}
	err := follow(t, shape{"abc", "abc"}, 7, [][]modelStep{{campaign}, {campaign, {kind: wins, disk: 1, ballot: 1}}})
	require.EqualError(t, err, "seed 8: the model refuses a step: candidate 1 wins without a majority\n"+
		"The steps before it were:\nb0 campaigns in term 1, as candidate 1")
}

// A shape has the voters of a group before and after its change. Without a change, they are equal.
type shape struct{ oldVoters, newVoters string }

func (s shape) nodes() string {
	names := letters(s.oldVoters + s.newVoters)
	slices.Sort(names)
	return strings.Join(slices.Compact(names), "")
}

func (s shape) hasChange() bool { return s.oldVoters != s.newVoters }

// leaders and entriesPerLeader divide the 30 bits of a log in the model.
func (s shape) leaders() int { return 30 / s.entriesPerLeader() }

func (s shape) entriesPerLeader() int {
	if s.hasChange() {
		return 6
	}
	return 4
}

// settings switch rule 5 off, because the runs do not keep it.
func (s shape) settings() string {
	return fmt.Sprintf("VOTERS=%d JOINING=%d LEAVING=%d LEADERS=%d ENTRIES_PER_LEADER=%d LOST_DISKS=%d ENTRIES=30 NEW_GROUP=1 RULE_5_RESTART=0",
		len(s.nodes()), s.nodesOutside(s.oldVoters), s.nodesOutside(s.newVoters), s.leaders(), s.entriesPerLeader(), lostDisksPerRun)
}

// nodesOutside returns the nodes that are not among some voters, as a set of the model.
func (s shape) nodesOutside(voters string) (set int) {
	for i, name := range s.nodes() {
		if !strings.ContainsRune(voters, name) {
			set |= 1 << i
		}
	}
	return set
}

// recordRun returns the steps of a run, and an error if a Core has stopped after them.
func recordRun(t *testing.T, s shape, seed uint64) ([]modelStep, error) {
	r := randomRun{
		recorder: newRecorder(newGroup(t, s.nodes(), s.oldVoters), s),
		random:   rand.New(rand.NewPCG(seed, 1)),
		cutOff:   map[string]bool{},
	}
	r.run()
	if r.failure != nil {
		return r.modelSteps(), fmt.Errorf("seed %d: %w", seed, r.failure)
	}
	return r.modelSteps(), nil
}

var (
	errEmptyRecording = errors.New("the recording has no steps")
	refusal           = regexp.MustCompile(`(?m)^refused: (.*)`)
	failedAssertion   = regexp.MustCompile(`failed assertion: (assert.*)`)
)

// follow returns an error unless the model allows all steps of the runs, whose seeds count from firstSeed.
func follow(t *testing.T, s shape, firstSeed uint64, runs [][]modelStep) error {
	steps := len(slices.Concat(runs...))
	if steps == 0 {
		return errEmptyRecording
	}
	m, err := raftProtocol.newModel(t, s.settings())
	if err != nil {
		return err
	}
	spin := m.command("spin", "-T", "follow.pml")
	spin.Stdin = bytes.NewReader(encode(runs))
	output, err := run(spin)
	reason := cmp.Or(firstGroup(refusal, output), firstGroup(failedAssertion, output))
	if reason != "" {
		parts := strings.Split(output, "end of a run\n")
		last := len(parts) - 1
		return fmt.Errorf("seed %d: the model refuses a step: %s\nThe steps before it were:\n%s", firstSeed+uint64(last), reason, stepsIn(parts[last]))
	}
	if err != nil {
		return err
	}
	if strings.Contains(output, "Error") || !strings.Contains(output, fmt.Sprintf("allowed %d steps of %d runs", steps, len(runs))) {
		return fmt.Errorf("spin has not followed all steps:\n%s", output)
	}
	return nil
}

// encode returns the input of promela/follow.pml, with a line for each run.
func encode(runs [][]modelStep) (text []byte) {
	for _, steps := range runs {
		for _, s := range steps {
			text = append(text, byte(s.kind), '0'+s.disk, '0'+s.ballot, '0'+s.argument)
		}
		text = append(text, '\n')
	}
	return append(text, '.')
}

func countSteps(runs [][]modelStep) map[stepKind]int {
	counts := map[stepKind]int{}
	for _, s := range slices.Concat(runs...) {
		counts[s.kind]++
	}
	return counts
}

// checkVariety returns an error if the runs lack a kind of step without which they show little.
func checkVariety(s shape, counts map[stepKind]int) error {
	needed := []stepKind{wins, commits, losesDisk, registers}
	if s.hasChange() {
		needed = append(needed, finishesChange)
	}
	for _, kind := range needed {
		if counts[kind] == 0 {
			return fmt.Errorf("the runs have no step of the kind %c", kind)
		}
	}
	return nil
}

func numberFromEnv(t *testing.T, name string, byDefault uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return byDefault
	}
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, name)
	return n
}
