package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/parley-go/parley/lb"
)

func phases() []phase {
	return []phase{
		{"works", 20 * time.Second, 10 * time.Millisecond, nil},
		{"is slow", 20 * time.Second, 100 * time.Millisecond, nil},
		{"fails immediately", 20 * time.Second, time.Millisecond, errors.New("internal error")},
		{"does not answer", 20 * time.Second, time.Second, errors.New("timeout")},
		{"works again", 100 * time.Second, 10 * time.Millisecond, nil},
	}
}

func run(out io.Writer) error {
	configs := []lb.Config{
		{Policy: lb.RoundRobin{}, DisableEjection: true, DisableSlowStart: true},
		{Policy: lb.LeastConnections{}, DisableEjection: true, DisableSlowStart: true},
		{}, // latency-aware
	}
	var results [][]result
	for _, config := range configs {
		r, err := simulate(config)
		if err != nil {
			return err
		}
		results = append(results, r)
	}
	for i, p := range phases() {
		fmt.Fprintf(out, "%s %s:\n", faulty, p.name)
		for j, policy := range []string{"round-robin", "least-connections", "latency-aware"} {
			r := results[j][i]
			fmt.Fprintf(out, "  %-18s sends it %4.1f%% of the calls; %4.1f%% fail; p99 latency %v\n", policy, 100*r.faultyShare, 100*r.failed, r.p99)
		}
	}
	for i, r := range results[2] {
		if r.failed > 0.005 || r.p99 > 10*time.Millisecond {
			return fmt.Errorf("latency-aware: too many calls fail or are slow when %s %s", faulty, phases()[i].name)
		}
	}
	if last := results[2][4]; last.faultyShare < 0.05 {
		return fmt.Errorf("latency-aware: %s has recovered and gets only %.1f%% of the calls", faulty, 100*last.faultyShare)
	}
	fmt.Fprintln(out, "OK: with latency-aware, at most 0.5% of the calls fail, and the p99 latency stays at 10ms.")
	return nil
}
