package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pubsub"
)

// A damageReport is what queue verify and queue repair print with -json.
type damageReport struct {
	Damage []damage `json:"damage"`
}

type damage struct {
	Topic       string `json:"topic"`
	Group       string `json:"group,omitempty"`
	File        string `json:"file"`
	Reason      string `json:"reason"`
	First       uint64 `json:"firstLost,omitempty"`
	Messages    uint64 `json:"lostMessages"`
	DeadLetters int    `json:"lostDeadLetters"`
	Copy        string `json:"copy,omitempty"`
}

func (a *app) printDamage(found []pubsub.Damage, summary string) error {
	if a.json {
		report := damageReport{Damage: []damage{}}
		for _, d := range found {
			report.Damage = append(report.Damage, damage{d.Topic, d.Group, d.File, d.Reason, uint64(d.First), uint64(d.Next - d.First), d.DeadLetters, d.Copy})
		}
		return printJSON(a, report)
	}
	for _, d := range found {
		fmt.Fprintln(a.stdout, adminapi.Printable(d.String()))
	}
	return a.printResult(summary)
}

func (a *app) findDamage(ctx context.Context, dir string) ([]pubsub.Damage, error) {
	defer a.showActivity(ctx, "reading "+dir)()
	found, err := pubsub.VerifyLog(ctx, dir)
	if errors.Is(err, pubsub.ErrLocked) {
		err = fmt.Errorf("%w: stop the node first", err)
	}
	return found, err
}

func (a *app) verifyQueue(ctx context.Context, args []string) error {
	found, err := a.findDamage(ctx, args[0])
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return a.printDamage(nil, "No damage.")
	}
	return cmp.Or(a.printDamage(found, "If files were moved by mistake, put them back. Otherwise use parley queue repair."), errNo)
}

func (a *app) repairQueue(ctx context.Context, args []string) error {
	found, err := a.findDamage(ctx, args[0])
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return a.printDamage(nil, "No damage.")
	}
	lines := []string{"The repair gives up what is damaged or missing:"}
	for _, d := range found {
		lines = append(lines, "  "+d.String())
	}
	if err := a.confirm(ctx, lines...); err != nil {
		return err
	}
	stop := a.showActivity(ctx, "repairing "+args[0])
	repaired, err := pubsub.RepairLog(ctx, args[0])
	if stop(); err != nil {
		return errors.Join(fmt.Errorf("%w: remove the cause, and repeat the repair", err), a.printDamage(repaired, "The repair is not complete."))
	}
	return a.printDamage(repaired, fmt.Sprintf("Repaired %s.", adminapi.Count(len(repaired), "fault")))
}
