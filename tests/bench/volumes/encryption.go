package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/database"
)

// pair is an unencrypted site and an encrypted one, which run at the same time.
type pair [2]*site

// compareEncryption prints what disk encryption costs a volume.
func compareEncryption(ctx context.Context, o options) (err error) {
	var sites pair
	for i, mode := range []string{"", "tpm"} {
		s, newErr := newSite(ctx, o.atoll, mode)
		if newErr != nil {
			return newErr
		}
		defer func() { err = errors.Join(err, s.close(context.WithoutCancel(ctx), err != nil)) }()
		sites[i] = s
		if err := s.lab.Up(ctx); err != nil {
			return err
		}
		for _, app := range []database.App{s.local, s.replicated} {
			if err := inOrder(func() error { return s.deploy(ctx, app) }, func() error { return s.prepare(ctx, app) }); err != nil {
				return err
			}
		}
	}
	fmt.Printf("%s. Medians of %d runs, with the range in brackets.\n\n| | Unencrypted | Encrypted | Ratio |\n|---|---|---|---|\n", gauge.Machine(), o.rounds)
	for _, app := range []database.App{sites[0].local, sites[0].replicated} {
		for _, w := range commitWorkloads(o.duration) {
			if w.container != "postgres" {
				continue
			}
			err := sites.row(fmt.Sprintf("%s, `%s`, commits/s", w.name, app.Class), o.rounds, func(s *site) (float64, error) {
				if _, err := s.awaitVolumes(ctx, 2); err != nil {
					return 0, err
				}
				got, err := s.runOnce(ctx, app, w)
				return got.perSecond, err
			})
			if err != nil {
				return err
			}
		}
	}
	for _, s := range sites {
		if err := s.lab.Kill(ctx, s.nodes...); err != nil {
			return err
		}
	}
	return sites.row("Power on to three Ready nodes, ms", o.rounds, func(s *site) (float64, error) {
		began := time.Now()
		err := s.lab.Up(ctx)
		took := time.Since(began)
		return float64(took.Milliseconds()), errors.Join(err, s.lab.Kill(ctx, s.nodes...))
	})
}

// row measures both sites in turns, and alternates which goes first.
func (p pair) row(name string, rounds int, measure func(*site) (float64, error)) error {
	var values [2][]float64
	for round := range rounds {
		for _, i := range []int{round % 2, 1 - round%2} {
			value, err := measure(p[i])
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			values[i] = append(values[i], value)
		}
	}
	plain, encrypted := slices.Sorted(slices.Values(values[0])), slices.Sorted(slices.Values(values[1]))
	fmt.Printf("| %s | %s | %s | %.0f %% |\n", name, spread(plain), spread(encrypted), 100*median(encrypted)/median(plain))
	return nil
}
