package holder

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/internal/siteimages/store"
)

const (
	// The first scrub of a process waits until the pods have started, since it competes with them for the disk.
	scrubAfter = 30 * time.Second
	scrubEvery = 24 * time.Hour
	// scrubBytesPerSecond leaves most of a slow flash disk to the datastore and the pods.
	scrubBytesPerSecond = 32 << 20
)

func (h *Holder) scrubDaily(ctx context.Context) {
	for pause := scrubAfter; retry.Sleep(ctx, pause); pause = scrubEvery {
		h.cfg.Store.ExpireDownloads()
		h.Scrub(ctx)
	}
}

// Scrub verifies the blobs and the unpacked files of all staged images, so that damage is found while a neighbour still
// has a good copy.
func (h *Holder) Scrub(ctx context.Context) {
	s := h.cfg.Store
	holds, err := s.Holds(ctx)
	if err != nil && ctx.Err() == nil {
		h.cfg.Log.Warn("staged images not verified", "err", err)
	}
	pace := &throttle{done: ctx.Done()}
	blobs, snapshots := map[digest.Digest]bool{}, map[digest.Digest]bool{}
	for _, hold := range holds {
		if !hold.Pinned {
			continue
		}
		damaged := false
		for _, d := range hold.Blobs {
			if !blobs[d] {
				blobs[d] = true
				damaged = errors.Is(h.Read(ctx, d, 0, pace), store.ErrCorrupt) || damaged
			}
		}
		if want, ok := h.assigned(hold.Name); ok && damaged {
			h.try(ctx, want, false) // the files are compared with the blobs
		}
		img, _ := s.Resolve(ctx, hold.Root, hold.Arch, nil) // a missing blob is the business of pass
		for _, l := range img.Layers {
			if snapshots[l.ChainID] {
				continue
			}
			snapshots[l.ChainID] = true
			if files, err := s.RepairSnapshot(ctx, l, pace); err != nil && ctx.Err() == nil {
				h.cfg.Log.Warn("unpacked layer not verified", "image", hold.Name, "layer", l.Digest, "err", err)
			} else if len(files) > 0 {
				h.cfg.Log.Warn("corrupt files of an image restored", "image", hold.Name, "count", len(files), "first", files[0],
					"try", "restart the image's pods on this node, and check the disk")
			}
		}
	}
}

// dropCorrupt drops the corrupt blobs of one image.
func (h *Holder) dropCorrupt(ctx context.Context, hold store.Hold) {
	for _, d := range hold.Blobs {
		_ = h.Read(ctx, d, 0, io.Discard) // Read acts on what it finds
	}
}

// Read is store.Store.Read, and has a blob that turns out corrupt replaced.
func (h *Holder) Read(ctx context.Context, d digest.Digest, offset int64, w io.Writer) error {
	err := h.cfg.Store.Read(ctx, d, offset, w)
	if errors.Is(err, store.ErrCorrupt) {
		h.cfg.Log.Warn("corrupt blob removed; it is copied again", "err", err)
		h.recheck()
	}
	return err
}

// throttle discards bytes at scrubBytesPerSecond at most. Its pauses add to the time spent reading: a token bucket
// would never pause on a disk that is slower than the rate, and would starve the datastore there.
type throttle struct {
	done <-chan struct{}
	owed time.Duration
}

func (t *throttle) Write(p []byte) (int, error) {
	// Timers of an idle node are coarse, so short pauses are added up.
	if t.owed += time.Duration(len(p)) * time.Second / scrubBytesPerSecond; t.owed < 100*time.Millisecond {
		return len(p), nil
	}
	select {
	case <-t.done:
		return 0, context.Canceled
	case <-time.After(t.owed):
		t.owed = 0
		return len(p), nil
	}
}

// Library returns what neighbours may read.
func (h *Holder) Library() Library { return Library{h.cfg.Store, h} }

// Library is a peer.Library.
type Library struct {
	*store.Store
	holder *Holder
}

// Read implements peer.Library.
func (l Library) Read(ctx context.Context, d digest.Digest, offset int64, w io.Writer) error {
	return l.holder.Read(ctx, d, offset, w)
}
