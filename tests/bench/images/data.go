package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

// dataRun is two versions of one packed directory. Memory is the peak over both.
type dataRun struct {
	SizeMB                     int
	UplinkBytes                [2]int64
	ClientMiB, HubMiB, NodeMiB float64
}

// measureData gives each size a new hub and node, so that neither inherits the other's heap.
func (b *bench) measureData(ctx context.Context) error {
	archives, err := images.Build(ctx, filepath.Dir(b.out), filepath.Join(b.out, "images"))
	if err != nil {
		return err
	}
	for _, sizeMB := range []int{b.dataMB / 10, b.dataMB} {
		run := dataRun{SizeMB: sizeMB}
		err := b.inLab(ctx, "data", lab.Options{Images: archives}, func(l *lab.Lab) error {
			h, s, err := b.startEnrolled(ctx, l)
			if err != nil {
				return err
			}
			return run.measure(ctx, h, s, filepath.Join(b.work, "data"))
		})
		if err != nil {
			return err
		}
		b.results.Data = append(b.results.Data, run)
	}
	return nil
}

func (r *dataRun) measure(ctx context.Context, h *hub, s *site, dir string) error {
	defer trackPeak(ctx, &r.HubMiB, func() []int { return []int{h.pid} })()
	defer trackPeak(ctx, &r.NodeMiB, func() []int {
		pids, _ := gauge.Parts(s.Node(1), false) // none while the node is off
		return pids
	})()
	deliver := func(ctx context.Context, i *image) error {
		objects := strings.Replace(fmt.Sprintf(appObjects, images.Hello), `"}`, fmt.Sprintf(dataMount, h.reference(i)), 1)
		err := h.pushApp(ctx, i.String(), objects)
		if err != nil {
			return err
		}
		return awaitFile(ctx, s.Node(1), "/data/version", i)
	}
	for n, version := range []struct {
		stride int64
		fault  func(context.Context) error
	}{{1, s.cutPower}, {100, nil}} {
		i := &image{name: "data", tag: fmt.Sprint(n + 1)}
		i.Layer.Size = int64(r.SizeMB) * mb
		err := writeData(dir, i, version.stride)
		if err == nil {
			err = r.pack(ctx, h, dir, i)
		}
		if err == nil {
			r.UplinkBytes[n], err = s.count(ctx, i, deliver, version.fault)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// dataMount continues the container of appObjects after its image.
const dataMount = `", volumeMounts: [{name: data, mountPath: /data}]}
      volumes: [{name: data, image: {reference: %q}}]`

func (r *dataRun) pack(ctx context.Context, h *hub, dir string, i *image) error {
	step("pack %s", i)
	defer step("pack has ended")
	cmd := h.command(ctx, h.binary, "fleet", "registry", "pack", dir, i.String())
	cmd.Stderr = os.Stderr
	err := cmd.Start()
	if err != nil {
		return err
	}
	defer trackPeak(ctx, &r.ClientMiB, func() []int { return []int{cmd.Process.Pid} })()
	return cmd.Wait()
}

// writeData fills one block in every stride with new random bytes. It works in place, to save disk space.
func writeData(dir string, i *image, stride int64) error {
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "version"), []byte(i.String()), 0o600))
	if err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, "model"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	random := rand.NewChaCha8([32]byte{byte(stride)})
	for at := int64(0); at < i.Layer.Size && err == nil; at += stride * blockBytes {
		_, err = io.CopyN(io.NewOffsetWriter(file, at), random, min(blockBytes, i.Layer.Size-at))
		if err == nil && at%(64<<20) == 0 { // the hub and the node share this disk
			err = file.Sync()
		}
	}
	return errors.Join(err, file.Close())
}

// trackPeak raises peakMiB to the anonymous resident memory of some processes, until stop is called.
func trackPeak(ctx context.Context, peakMiB *float64, pids func() []int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for range loop.Every(ctx, 100*time.Millisecond) {
			var sum float64
			for _, pid := range pids() {
				sum += gauge.StatusMiB(pid, "RssAnon")
			}
			*peakMiB = max(*peakMiB, sum)
		}
	})
	return func() {
		cancel()
		sampling.Wait()
	}
}

func (t *table) dataRows() {
	if len(t.Data) != 2 {
		return
	}
	small, large := t.Data[0], t.Data[1]
	fmt.Fprintf(t, "\n| packed directory | %d MB | %d MB | target |\n|---|---|---|---|\n", small.SizeMB, large.SizeMB)
	uplink := func(name string, version int, limit float64) {
		percent := func(r dataRun) float64 { return 100 * float64(r.UplinkBytes[version]) / float64(r.SizeMB*mb) }
		t.row(name, fmt.Sprintf("%.2f %%", percent(small)), fmt.Sprintf("%.2f %%", percent(large)),
			target(fmt.Sprintf("under %.0f %%", limit), percent(large) < limit))
	}
	memory := func(name string, smallMiB, largeMiB float64) {
		t.row(name, fmt.Sprintf("%.0f MiB", smallMiB), fmt.Sprintf("%.0f MiB", largeMiB), target("at most 1.5 times", largeMiB <= 1.5*smallMiB))
	}
	uplink("uplink: first version, cut halfway", 0, 103)
	uplink("uplink: next version, 1 % changed", 1, 2)
	memory("client memory", small.ClientMiB, large.ClientMiB)
	memory("hub memory", small.HubMiB, large.HubMiB)
	memory("node memory", small.NodeMiB, large.NodeMiB)
}
