package main

import (
	"compress/gzip"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/fleet/sim"
	"github.com/atollhq/atoll/tests/lab"
)

// round is all simulated sites staging one image.
type round struct {
	ImageBytes int64
	PeakMiB    float64
	Took       time.Duration
}

// measureFleet has simulated sites stage a small image and then one of four times the size.
func (b *bench) measureFleet(ctx context.Context) error {
	b.results.Sites = b.sites
	return b.inLab(ctx, "fleet", lab.Options{}, func(l *lab.Lab) error {
		h, err := b.startHub(ctx, l)
		if err != nil {
			return err
		}
		sites, err := sim.New(sim.Config{
			Hub: h.URL, Roots: h.roots, Sites: b.sites, Name: "sim", Event: func(string, map[string]any) {}, Log: slog.New(slog.DiscardHandler),
			Tokens: func(ctx context.Context, uses int) (string, error) {
				return h.run(ctx, h.binary, "fleet", "token", "create", "--servers", "0", "--uses", strconv.Itoa(uses))
			},
		})
		if err != nil {
			return err
		}
		ctx, stop := context.WithTimeout(ctx, time.Hour)
		defer stop()
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return sites.Run(ctx) })
		g.Go(func() error {
			defer stop()
			return b.stageRounds(ctx, h, sites)
		})
		return g.Wait()
	})
}

func (b *bench) stageRounds(ctx context.Context, h *hub, sites *sim.Sim) error {
	err := await(ctx, "the simulated sites", time.Second, func(context.Context) error {
		if f := sites.Figures(); f.Online < int64(b.sites) {
			return fmt.Errorf("%d are online; the last error is %q", f.Online, f.Error)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if b.results.ConnectedMiB, err = h.memoryMiB(); err != nil {
		return err
	}
	for n, size := range []int64{int64(b.fleetMB) * mb / 4, int64(b.fleetMB) * mb} {
		tag := strconv.Itoa(n + 1)
		i, err := b.buildImage("fleet", tag, gzip.BestSpeed, randomFile("fleet "+tag, size, false))
		if err != nil {
			return err
		}
		if err := h.release(ctx, i); err != nil {
			return err
		}
		began := time.Now()
		peak, err := h.peakMiB(func() error {
			return sites.StageImage(ctx, digest.FromBytes(i.Manifest).String(), filepath.Join(b.work, "sites"))
		})
		if err != nil {
			return err
		}
		step("%d sites have %s; the hub had at most %.0f MiB", b.sites, i, peak)
		b.results.Rounds = append(b.results.Rounds, round{ImageBytes: size, PeakMiB: peak, Took: time.Since(began)})
	}
	return nil
}
