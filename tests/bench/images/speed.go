package main

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/tests/lab"
)

const roundTrip = 100 * time.Millisecond

// uplink is one case of the part speed.
type uplink struct {
	name                  string
	megabits, budgetBytes int64 // per second
	layerBytes            int64
}

func (u uplink) shape() lab.Shape {
	way := lab.Quality{Delay: roundTrip / 2, BitsPerSecond: u.megabits * 1_000_000}
	return lab.Shape{To: way, From: way}
}

var uplinks = []uplink{
	{name: "100 Mbit/s", megabits: 100, layerBytes: 120 * mb},
	{name: "2 Mbit/s", megabits: 2, layerBytes: 4 * mb},
	{name: "100 Mbit/s, budget of 0.5 MB/s", megabits: 100, budgetBytes: mb / 2, layerBytes: 8 * mb},
}

// speed is one download, and the probes that ran beside it.
type speed struct {
	Uplink, Client  string
	BytesPerSecond  float64
	Kubectl, Report latency
}

// measureSpeed sends images to one server over distant uplinks, beside curl and a server of the baseline.
func (b *bench) measureSpeed(ctx context.Context) error {
	err := b.speedOf(ctx, "atoll", b.atoll)
	if err != nil || b.baseline == "" {
		return err
	}
	return b.speedOf(ctx, "baseline", b.baseline)
}

func (b *bench) speedOf(ctx context.Context, client, server string) error {
	return b.inLab(ctx, "speed-"+client, lab.Options{Nodes: 1, Servers: 1}, func(l *lab.Lab) error {
		err := l.Site(1).ShapeWAN(uplinks[0].shape()) // a connection remembers its shortest round trip
		err = errors.Join(err, l.Site(1).Node(1).SetBinary(server))
		if err != nil {
			return err
		}
		h, s, err := b.startEnrolled(ctx, l)
		if err != nil {
			return err
		}
		for n, u := range uplinks {
			name := fmt.Sprint("speed", n) // no image is the base of another's delta
			i, err := b.buildImage(name, "1", gzip.BestSpeed, randomFile(name, u.layerBytes, false))
			if err == nil {
				err = s.setUplink(ctx, h, u)
			}
			if err != nil {
				return err
			}
			measure := func(client string, start deliverFunc) error {
				got, err := s.timeDownload(ctx, h, i, start)
				if err != nil {
					return err
				}
				got.Uplink, got.Client = u.name, client
				step("%+v", got)
				b.results.Speeds = append(b.results.Speeds, got)
				return s.awaitImage(ctx, i)
			}
			err = measure(client, h.release)
			if err == nil && client == "atoll" && u.budgetBytes == 0 {
				err = measure("curl", func(ctx context.Context, i *image) error { return s.curl(ctx, h, i) })
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *site) setUplink(ctx context.Context, h *hub, u uplink) error {
	err := h.patchNetwork(ctx, fmt.Sprintf(`{"bytesPerSecond":%d}`, u.budgetBytes))
	err = errors.Join(err, s.ShapeWAN(u.shape()))
	if err != nil {
		return err
	}
	return await(ctx, "the site's API", time.Second, h.askSite)
}

// curl fetches the layer from the hub's registry to the site's router.
func (s *site) curl(ctx context.Context, h *hub, i *image) error {
	_, err := h.run(ctx, "nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", s.routerPID), "curl", "-fsS", "--http1.1", "-o", os.DevNull,
		"--cacert", h.CAFile(), "-u", user+":"+h.password, fmt.Sprintf("%s/v2/%s/blobs/%s", h.URL, i.name, i.Layer.Digest))
	return err
}

// timeDownload goes by the router's counters, so that it treats all clients alike.
func (s *site) timeDownload(ctx context.Context, h *hub, i *image, start deliverFunc) (got speed, err error) {
	const leadBytes = 100_000 // more than what precedes the layer
	before, err := s.uplinkBytes()
	if err != nil {
		return got, err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return start(ctx, i) })
	err = s.awaitBytes(ctx, before+leadBytes)
	began := time.Now()
	downloading, done := context.WithCancel(ctx)
	g.Go(func() error {
		return got.Kubectl.measure(downloading, 200*time.Millisecond, func() error { return h.askSite(ctx) })
	})
	g.Go(func() error {
		return got.Report.measure(downloading, 2*time.Second, func() error { return h.causeReport(ctx) })
	})
	err = errors.Join(err, s.awaitBytes(ctx, before+i.Layer.Size))
	got.BytesPerSecond = float64(i.Layer.Size-leadBytes) / time.Since(began).Seconds()
	done()
	err = errors.Join(g.Wait(), err)
	return got, err
}

func (s *site) awaitBytes(ctx context.Context, total int64) error {
	return await(ctx, "the download", 10*time.Millisecond, func(context.Context) error {
		now, err := s.uplinkBytes()
		if err == nil && now < total {
			return fmt.Errorf("%d bytes are missing", total-now)
		}
		return err
	})
}

func (t *table) speedRows() {
	if len(t.Speeds) > 0 {
		fmt.Fprintf(t, "\n| uplink, %d ms round trip | client | MB/s | kubectl, ms | report, ms |\n|---|---|---|---|---|\n", roundTrip.Milliseconds())
	}
	for _, u := range uplinks {
		for _, s := range t.Speeds {
			if s.Uplink == u.name {
				fmt.Fprintf(t, "| %s | %s | %.2f | %s | %s |\n", u.name, s.Client, s.BytesPerSecond/mb, s.Kubectl, s.Report)
			}
		}
	}
}
