package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/tests/lab"
)

// outage is how long the uplink drops packets. TCP connections survive it; the power cut is what ends them.
const outage = 40 * time.Second

// site is a lab's three nodes and their uplink. What the benchmark asks of a node does not cross the uplink.
type site struct {
	*lab.Site
	lab       *lab.Lab
	routerPID int
}

// siteOptions gives every node a file system of its own, so that a power cut loses what was not synced.
func (b *bench) siteOptions(servers int) lab.Options {
	return lab.Options{Nodes: 3, Servers: servers, DiskMB: 6000 + 12*b.sizeMB}
}

func startSite(ctx context.Context, l *lab.Lab) (s *site, err error) {
	s = &site{Site: l.Site(1), lab: l}
	if s.routerPID, err = s.RouterPID(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	return s, l.Up(ctx)
}

// uplinkBytes counts the frames of both directions on the router's uplink.
func (s *site) uplinkBytes() (int64, error) {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", s.routerPID))
	if err != nil {
		return 0, err
	}
	_, row, _ := strings.Cut(string(table), "wan0:")
	fields := strings.Fields(row)
	if len(fields) < 9 {
		return 0, errors.New("the router has no uplink")
	}
	received, err1 := strconv.ParseInt(fields[0], 10, 64)
	sent, err2 := strconv.ParseInt(fields[8], 10, 64)
	return received + sent, errors.Join(err1, err2)
}

// deliverFunc returns when all nodes have an image.
type deliverFunc func(context.Context, *image) error

// count returns the uplink bytes of a delivery. If fault is set, the uplink is cut when half of one copy has crossed
// it, and fault is called to end the cut.
func (s *site) count(ctx context.Context, i *image, deliver deliverFunc, fault func(context.Context) error) (int64, error) {
	before, err := s.uplinkBytes()
	if err != nil {
		return 0, err
	}
	g, running := errgroup.WithContext(ctx)
	g.Go(func() error { return deliver(running, i) })
	if fault != nil {
		g.Go(func() error {
			err := await(running, "half of the layer", 2*time.Millisecond, func(context.Context) error {
				if now, err := s.uplinkBytes(); err != nil || now-before < i.Layer.Size/2 {
					return errors.Join(err, errors.New("less has arrived"))
				}
				return nil
			})
			if err := errors.Join(err, s.CutWAN()); err != nil {
				return err
			}
			if now, err := s.uplinkBytes(); err != nil || now-before >= i.Layer.Size {
				return errors.Join(err, errors.New("the cut came too late for so small a layer"))
			}
			return fault(running)
		})
	}
	if err := g.Wait(); err != nil {
		return 0, fmt.Errorf("deliver %s: %w", i, err)
	}
	after, err := s.uplinkBytes()
	step("%s: %d uplink bytes for a layer of %d", i, after-before, i.Layer.Size)
	return after - before, err
}

func (s *site) waitOutOutage(ctx context.Context) error {
	retry.Sleep(ctx, outage)
	return s.HealWAN()
}

func (s *site) cutPower(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	return errors.Join(s.lab.Kill(ctx, s.Nodes()...), s.HealWAN(), s.lab.Up(ctx))
}

// deliverAll delivers both versions of each series, and then the two images whose download is cut.
func (b *bench) deliverAll(ctx context.Context, s *site, deliver deliverFunc, bytes traffic) error {
	count := func(i *image, fault func(context.Context) error) error {
		n, err := s.count(ctx, i, deliver, fault)
		if err == nil {
			bytes[i.String()] = delivery{UplinkBytes: float64(n), LayerBytes: float64(i.Layer.Size)}
		}
		return err
	}
	for _, versions := range b.series {
		for _, i := range []*image{versions.old, versions.next} {
			if err := count(i, nil); err != nil {
				return err
			}
		}
	}
	if err := count(b.cuts[0], s.waitOutOutage); err != nil {
		return err
	}
	return count(b.cuts[1], s.cutPower)
}
