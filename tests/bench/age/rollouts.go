package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

// bakingVersion of an app stays at its canaries for the whole benchmark.
const bakingVersion = "baking"

// compareRollouts pushes the same changes to a hub at rest and to one on which other apps' rollouts are baking.
func compareRollouts(ctx context.Context, s settings, dir string) error {
	calm, busy := &hub{binary: s.atoll, dir: filepath.Join(dir, "calm")}, &hub{binary: s.atoll, dir: filepath.Join(dir, "busy")}
	return compareFleets(ctx, s, s.apps-s.rollouts, &fleetUnderTest{hub: calm, title: "None in flight"},
		&fleetUnderTest{hub: busy, inFlight: s.rollouts, title: fmt.Sprint(s.rollouts, " in flight")})
}

// startRollouts gives each app a push of its own, so that the sites draw on as many releases and the canaries differ.
func (f *fleetUnderTest) startRollouts(ctx context.Context, s settings) error {
	for app := s.apps - f.inFlight; app < s.apps; app++ {
		_, err := f.pushApp(ctx, app, bakingVersion)
		if err != nil {
			return err
		}
	}
	for range 300 {
		list, err := f.cli(ctx, "rollout", "list")
		if err != nil {
			return err
		}
		if strings.Count(list, " Baking ") == f.inFlight {
			return f.awaitQuiet(ctx)
		}
		retry.Sleep(ctx, 2*time.Second) // once ctx has ended, the next command fails
	}
	return fmt.Errorf("not all %d rollouts are baking after ten minutes", f.inFlight)
}
