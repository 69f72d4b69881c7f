package holder

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/pkg/node/internal/siteimages/store"
)

const (
	// The first scrub of a process waits until the pods have started, since it competes with them for the disk.
	scrubAfter = 30 * time.Second
	scrubEvery = 24 * time.Hour
	// scrubBytesPerSecond leaves most of a slow flash disk to the datastore and the pods.
	scrubBytesPerSecond = 32 << 20
)

// scrubDaily finds corrupt blobs while a neighbour still has them intact.
func (h *Holder) scrubDaily(ctx context.Context) {
	for pause := scrubAfter; sleep(ctx, pause); pause = scrubEvery {
		h.cfg.Store.ExpireDownloads()
		holds, err := h.cfg.Store.Holds(ctx)
		if err != nil && ctx.Err() == nil {
			h.cfg.Log.Warn("staged images not verified", "err", err)
		}
		seen := map[digest.Digest]bool{}
		for _, hold := range holds {
			for _, d := range hold.Blobs {
				if hold.Pinned && !seen[d] {
					seen[d] = true
					_ = h.Read(ctx, d, 0, throttle{ctx}) // Read acts on what it finds
				}
			}
		}
	}
}

// scrub drops the corrupt blobs of one image.
func (h *Holder) scrub(ctx context.Context, hold store.Hold) {
	for _, d := range hold.Blobs {
		_ = h.Read(ctx, d, 0, io.Discard) // Read acts on what it finds
	}
}

// Read is store.Store.Read, and has a blob that turns out corrupt replaced.
func (h *Holder) Read(ctx context.Context, d digest.Digest, offset int64, w io.Writer) error {
	err := h.cfg.Store.Read(ctx, d, offset, w)
	if errors.Is(err, store.ErrCorrupt) {
		h.cfg.Log.Warn("corrupt blob removed; it is copied again", "err", err)
		h.poke()
	}
	return err
}

// throttle discards bytes at scrubBytesPerSecond.
type throttle struct{ ctx context.Context }

func (t throttle) Write(p []byte) (int, error) {
	sleep(t.ctx, time.Duration(len(p))*time.Second/scrubBytesPerSecond)
	return len(p), t.ctx.Err()
}

// sleep reports whether the time has passed before ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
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
