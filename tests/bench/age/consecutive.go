package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/checkout"
)

// compareConsecutive compares a hub's first pushes with as many around a later one. All pushes are real, and neither hub
// restarts, so the later hub still has its joined packs and all that it keeps in memory.
func compareConsecutive(ctx context.Context, s settings, dir string) error {
	if s.consecutive < s.pushes {
		return errors.New("-consecutive must be at least -pushes")
	}
	early, late := &hub{binary: s.atoll, dir: filepath.Join(dir, "early")}, &hub{binary: s.atoll, dir: filepath.Join(dir, "late")}
	hubs := []*hub{early, late}
	for _, h := range hubs {
		defer h.stop()
		err := errors.Join(os.MkdirAll(h.workDir(), 0o700), h.pushFirst(ctx, s.apps))
		if err != nil {
			return err
		}
	}
	err := pushInTurn(ctx, s, "earlier", s.consecutive-s.pushes/2, late)
	if err != nil {
		return err
	}
	a, b := early.cpuSeconds(), late.cpuSeconds()
	saved := saveProfiles(ctx, s.profiles, hubs)
	err = errors.Join(pushInTurn(ctx, s, "measured", s.pushes, hubs...), saved())
	if err != nil {
		return err
	}
	a, b = (early.cpuSeconds()-a)/float64(s.pushes), (late.cpuSeconds()-b)/float64(s.pushes)
	fmt.Printf("Measured on %s: %s.\n\n", checkout.Name(checkout.Commit()), gauge.Machine())
	fmt.Printf("| | around push %d | around push %d | ratio |\n|---|---|---|---|\n", s.pushes/2, s.consecutive)
	fmt.Printf("| a push with a tag, mean of %d, CPU s | %.3f | %.3f | %.2f |\n", s.pushes, a, b, b/a)
	return nil
}

// pushInTurn returns when the hubs are quiet again.
func pushInTurn(ctx context.Context, s settings, name string, pushes int, hubs ...*hub) (err error) {
	for i := 0; i < pushes && err == nil; i++ {
		for _, h := range hubs {
			err = errors.Join(err, h.push(ctx, i%s.apps, fmt.Sprint(name, "-", i)))
		}
	}
	for _, h := range hubs {
		err = errors.Join(err, h.awaitQuiet(ctx))
	}
	return err
}
