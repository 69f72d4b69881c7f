package main

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/retry"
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
	{name: "100 Mbit/s", megabits: 100, layerBytes: 150 * mb},
	{name: "2 Mbit/s", megabits: 2, layerBytes: 4 * mb},
	{name: "100 Mbit/s, budget of 0.5 MB/s", megabits: 100, budgetBytes: mb / 2, layerBytes: 8 * mb},
}

// speed is one download, and the kubectl requests that ran beside it.
type speed struct {
	Uplink, Client  string
	BytesPerSecond  float64
	Median, Longest time.Duration
}

// measureSpeed sends images to one server over distant uplinks, beside curl and the baseline's hub and server.
func (b *bench) measureSpeed(ctx context.Context) error {
	err := b.speedOf(ctx, "atoll")
	if err != nil || b.baseline == "" {
		return err
	}
	older := *b
	older.atoll = b.baseline
	err = older.speedOf(ctx, "baseline")
	b.results = older.results
	return err
}

func (b *bench) speedOf(ctx context.Context, client string) error {
	return b.inLab(ctx, "speed-"+client, lab.Options{Nodes: 1, Servers: 1}, func(l *lab.Lab) error {
		err := l.Site(1).ShapeWAN(uplinks[0].shape()) // a connection remembers its shortest round trip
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
				got.Uplink, got.Client = u.name, client
				step("%+v", got)
				b.results.Speeds = append(b.results.Speeds, got)
				return errors.Join(err, s.awaitImage(ctx, i))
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
	_, err := h.run(ctx, h.binary, "kubectl", "--kubeconfig", h.Kubeconfig(), "--cache-dir", h.checkout+"-cache", "patch", "site", "shop",
		"--type", "merge", "-p", fmt.Sprintf(`{"spec":{"network":{"bytesPerSecond":%d}}}`, u.budgetBytes))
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

// askSite sends the request of `kubectl version` through the hub.
func (h *hub) askSite(ctx context.Context) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, h.URL+"/sites/shop/k8s/version", nil)
	if err != nil {
		return err
	}
	r.Header.Set("Authorization", "Bearer "+h.password)
	_, err = checktest.Body(h.client.Do(r))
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
		var waits []time.Duration
		for retry.Sleep(downloading, 200*time.Millisecond) {
			asked := time.Now()
			err := h.askSite(ctx)
			if err != nil {
				return err
			}
			waits = append(waits, time.Since(asked))
			slices.Sort(waits)
			got.Median, got.Longest = waits[len(waits)/2], waits[len(waits)-1]
		}
		return nil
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
		fmt.Fprintf(t, "\n| uplink, %d ms round trip | client | MB/s | kubectl meanwhile: median, longest |\n|---|---|---|---|\n", roundTrip.Milliseconds())
	}
	for _, u := range uplinks {
		for _, s := range t.Speeds {
			if s.Uplink == u.name {
				t.row(u.name, s.Client, fmt.Sprintf("%.2f", s.BytesPerSecond/mb), fmt.Sprintf("%d ms, %d ms", s.Median.Milliseconds(), s.Longest.Milliseconds()))
			}
		}
	}
}
