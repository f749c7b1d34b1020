package diagnose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/parley-go/parley/internal/adminapi"
	"github.com/parley-go/parley/transport"
)

// This file has the problems of machines, which several kinds of parts can notice.

// silentMembers returns the problem that some members do not answer. consequence is empty, or begins with a comma.
func silentMembers(names []string, consequence, details string) Problem {
	p := Problem{Kind: MemberSilent, Nodes: names, Details: details, dependsOn: names}
	if len(names) == 1 {
		p.Text, p.Advice = adminapi.Name(names[0])+" does not answer"+consequence, "start it, or repair the network"
	} else {
		p.Text, p.Advice = adminapi.Names(names)+" do not answer"+consequence, "start them, or repair the network"
	}
	return p
}

// unhealthyMember returns the problem of a member that answers, but on which the others cannot rely.
func unhealthyMember(name, consequence, reason string) Problem {
	p := Problem{Kind: MemberUnhealthy, Advice: "see its status and its log", Nodes: []string{name}, dependsOn: []string{name}}
	short := adminapi.Shorten(reason, maxQuoted)
	p.Text = fmt.Sprintf("%s is unhealthy%s (%s)", adminapi.Name(name), consequence, short)
	if short != reason {
		p.Details = reason
	}
	return p
}

// peerFailures collects the errors of calls to peers, and tells silent peers from unhealthy ones.
type peerFailures struct {
	problems        []Problem
	silent, details []string
}

func (f *peerFailures) add(peer string, err error) {
	if errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrNoService) || errors.Is(err, context.DeadlineExceeded) {
		f.addSilent(peer, err.Error())
	} else {
		f.problems = append(f.problems, unhealthyMember(peer, "", err.Error()))
	}
}

func (f *peerFailures) addSilent(peer, reason string) {
	f.silent, f.details = append(f.silent, peer), append(f.details, adminapi.Name(peer)+": "+reason)
}

func (f *peerFailures) all() []Problem {
	if len(f.silent) == 0 {
		return f.problems
	}
	return append(f.problems, silentMembers(f.silent, "", strings.Join(f.details, "\n")))
}

// The free space below which a disk is full, and the bounds of that below which it is almost full.
const (
	fullSpace   = 1 << 20
	minLowSpace = 256 << 20 // a log needs room for its next segments and a snapshot
	maxLowSpace = 5 << 30
)

// IsSpaceLow reports whether so little of a disk is free that it is a problem.
func IsSpaceLow(free, total uint64) bool {
	return free < min(max(total/20, minLowSpace), maxLowSpace, total/2)
}

// diskProblems returns the problem of a disk, if it has one. node is empty for a part that has no members.
// total is 0 if the space is unknown, and err is the last error of a write.
func diskProblems(node string, free, total uint64, err error) []Problem {
	p := Problem{Advice: "enlarge the volume, or delete files of other programs"}
	disk := "the disk"
	if node != "" {
		disk += " of " + adminapi.Name(node)
		p.Nodes, p.dependsOn = []string{node}, []string{node}
	}
	switch {
	case total > 0 && free < fullSpace, errors.Is(err, syscall.ENOSPC):
		p.Kind, p.Text = DiskFull, disk+" has no space left"
	case IsSpaceLow(free, total):
		p.Kind, p.Text = DiskLow, fmt.Sprintf("%s has only %s of free space", disk, adminapi.Bytes(free))
	default:
		return nil
	}
	return []Problem{p}
}

// maxClockOffset is how far a clock may be from those of most members. It is half of what a quorum store
// tolerates by default.
const maxClockOffset = 5 * time.Second

// clockProblems returns a problem for each clock that is far from those of most members. offsets has the
// measured clocks, also that of this node, as differences from any one of them.
func clockProblems(offsets map[string]time.Duration) (problems []Problem) {
	names := slices.Sorted(maps.Keys(offsets))
	for _, name := range names {
		var others []string // whose clocks differ
		var differences []time.Duration
		for _, other := range names {
			if d := offsets[name] - offsets[other]; d.Abs() > maxClockOffset {
				others, differences = append(others, other), append(differences, d)
			}
		}
		if 2*len(others) >= len(names) {
			slices.Sort(differences)
			problems = append(problems, wrongClock(name, differences[len(differences)/2], others))
		}
	}
	return problems
}

const checkTimeService = "check its time service (NTP)"

func wrongClock(name string, offset time.Duration, others []string) Problem {
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	age := adminapi.Age(offset.Abs().Round(time.Second))
	text := fmt.Sprintf("the clock of %s is %s %s %s", adminapi.Name(name), age, direction, adminapi.Names(others))
	return Problem{Kind: ClockSkew, Nodes: []string{name}, Text: text, Advice: checkTimeService}
}
