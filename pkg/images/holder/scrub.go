package holder

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/images/store"
)

const (
	// The first scrub of a process waits until the pods have started, since it competes with them for the disk.
	scrubAfter = 30 * time.Second
	scrubEvery = 24 * time.Hour
	// scrubBytesPerSecond leaves most of a slow flash disk to the datastore and the pods.
	scrubBytesPerSecond = 32 << 20
)

// scrubDaily verifies the unused images only once, at the start, which every power cut causes.
func (h *Holder) scrubDaily(ctx context.Context) {
	if !retry.Sleep(ctx, scrubAfter) {
		return
	}
	for unusedToo := true; ctx.Err() == nil; unusedToo = false {
		h.cfg.Store.ExpireDownloads()
		h.scrub(ctx, unusedToo)
		rest := scrubEvery
		for ; rest > 0 && len(h.Damaged())+len(h.DamagedUnused()) > 0 && retry.Sleep(ctx, checkEvery); rest -= checkEvery {
			h.warnUnverified(ctx, h.replaceLost(ctx, false, &throttle{done: ctx.Done()}))
		}
		retry.Sleep(ctx, rest)
	}
}

// Scrub verifies the blobs and the unpacked files of all images, and repairs what it can.
func (h *Holder) Scrub(ctx context.Context) { h.scrub(ctx, true) }

// scrub repairs the needed images before it reads the unused ones, which may take long.
func (h *Holder) scrub(ctx context.Context, unusedToo bool) {
	all, err := h.cfg.Store.Inventory(ctx)
	h.warnUnverified(ctx, err)
	pace, seen := &throttle{done: ctx.Done()}, map[digest.Digest]bool{}
	verifyAll := func(needed bool) {
		for _, img := range all {
			if img.Needed == needed {
				h.verify(ctx, img, seen, pace)
			}
		}
		h.warnUnverified(ctx, h.replaceLost(ctx, true, pace))
	}
	verifyAll(true)
	if unusedToo {
		verifyAll(false)
	}
}

func (h *Holder) warnUnverified(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		h.cfg.Log.Warn("images not verified", "err", err)
	}
}

// verify drops the corrupt blobs of an image, and restores its unpacked files from the others. It skips the blobs and
// snapshots in seen, and adds the image's own.
func (h *Holder) verify(ctx context.Context, img store.Stored, seen map[digest.Digest]bool, pace io.Writer) {
	blobs, layers, err := h.blobsOf(ctx, img)
	h.warnUnverified(ctx, err)
	for _, d := range blobs {
		if !seen[d] {
			seen[d] = true
			_ = h.Read(ctx, d, 0, pace) // Read acts on what it finds
		}
	}
	for _, l := range layers {
		snapshot := digest.FromString(l.ChainID.String()) // the first layer's chain ID is also the digest of its plain tar
		if seen[snapshot] {
			continue
		}
		seen[snapshot] = true
		files, err := h.cfg.Store.RepairSnapshot(ctx, l, pace)
		if err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrMissing) {
			h.cfg.Log.Warn("unpacked layer not verified", "image", img.String(), "layer", l.Digest, "err", err)
		} else if len(files) > 0 {
			h.cfg.Log.Warn("corrupt files of an image restored", "image", img.String(), "count", len(files), "first", files[0],
				"try", "restart the image's pods on this node, and check the disk")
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
