package holder

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

// placement asks for an image from this node's own blobs and those of its neighbours.
type placement struct {
	peer.Image
	root    digest.Digest // what Name stands for, if the caller knows
	pin     bool
	publish bool  // under Name and Tags
	tooFew  int64 // see attempt
	// concurrent is set if other placements run beside this one, which then may end with errNotSmall.
	concurrent bool
}

var errNotSmall = errors.New("the image has to be placed alone")

// placed is the outcome of a placement.
type placed struct {
	id     string // of the image, if a pod can start from it; that may be so in spite of an error
	tooFew int64
}

// place is idempotent, and writes nothing when the node has the image.
func (h *Holder) place(ctx context.Context, p placement) (placed, error) {
	s, key := h.cfg.Store, store.Key{Name: p.Name, Arch: store.Arch}
	unlock, err := s.Lock(ctx, string(p.Name))
	if err != nil {
		return placed{}, err
	}
	defer unlock()
	root, err := h.rootOf(ctx, p)
	if err != nil {
		return placed{}, err
	}
	img, err := s.Resolve(ctx, root, store.Arch, nil)
	if errors.Is(err, store.ErrMissing) {
		var draft context.Context
		if draft, err = s.Draft(ctx, key); err == nil {
			img, err = s.Resolve(draft, root, store.Arch, h.cfg.Neighbours.Document)
		}
	}
	if err != nil {
		return placed{}, err
	}
	unpacked := len(img.Layers) == 0 || s.Unpacked(ctx, img.Layers[len(img.Layers)-1])

	var hold store.Hold
	var incomplete error // a blob is missing, but its snapshot is there
	fill := func(ctx context.Context) error {
		if p.concurrent && !unpacked {
			unlock, err := h.lockNextLayer(ctx, img)
			if err != nil {
				return err
			}
			defer unlock()
		}
		copied, err := h.copyLayers(ctx, key, img)
		if err != nil && !errors.Is(err, store.ErrMissing) {
			return err
		}
		if incomplete = err; incomplete != nil && !h.unpackable(ctx, img) {
			return incomplete
		}
		hold, err = s.HoldOf(ctx, key)
		if err != nil || copied || hold.Root != root || (p.pin && !hold.Pinned) || (incomplete == nil && !h.whole(ctx, hold)) {
			if hold, err = s.Hold(ctx, key, img, p.pin); err != nil {
				return err
			}
			s.DiscardDownloads(img.Layers)
			// Unpack also ties the snapshots to this image when another image has made them.
			unpacked = false
		}
		if unpacked {
			return nil
		}
		if err = s.Unpack(ctx, hold); err != nil && ctx.Err() == nil {
			h.dropCorrupt(ctx, hold) // so that the next attempt replaces a corrupt blob
		}
		return err
	}
	tooFew, err := h.withinSpace(ctx, store.Demand{Unpack: img.Layers}, p, fill)
	if err != nil {
		return placed{id: h.published(ctx, img, p), tooFew: tooFew}, err
	}
	if !p.publish {
		return placed{}, incomplete
	}
	if h.published(ctx, img, p) == "" {
		if err := s.Publish(ctx, hold, img, append([]store.Name{p.Name}, p.Tags...)...); err != nil {
			return placed{}, err
		}
		h.cfg.Log.Info("image placed", "image", p.Name)
	}
	return placed{id: img.Config.Digest.String()}, incomplete
}

// lockNextLayer locks the lowest layer that is not unpacked, so that images with one base copy and unpack it once.
func (h *Holder) lockNextLayer(ctx context.Context, img store.Image) (unlock func(), err error) {
	for _, l := range img.Layers {
		if h.cfg.Store.Unpacked(ctx, l) {
			continue
		}
		unlock, err = h.cfg.Store.Lock(ctx, "snapshot "+l.ChainID.String())
		if err != nil || !h.cfg.Store.Unpacked(ctx, l) {
			return unlock, err
		}
		unlock()
	}
	return func() {}, nil
}

// rootOf returns the digest that a name stands for. A tag means what it last meant on this node.
func (h *Holder) rootOf(ctx context.Context, p placement) (digest.Digest, error) {
	if d := p.Name.Digest(); d != "" {
		return d, nil
	}
	if p.root != "" {
		return p.root, nil
	}
	known, err := h.cfg.Store.Lookup(ctx, p.Name)
	if errors.Is(err, store.ErrMissing) {
		known, err = h.cfg.Neighbours.Lookup(ctx, p.Name)
	}
	return known.Root, err
}

// published returns the ID of img if the kubelet finds it, unpacked, under all names of p.
func (h *Holder) published(ctx context.Context, img store.Image, p placement) string {
	id := img.Config.Digest.String()
	for _, name := range append([]store.Name{p.Name}, p.Tags...) {
		if known, err := h.cfg.Store.Lookup(ctx, name); err != nil || known.ID != id {
			return ""
		}
	}
	if len(img.Layers) > 0 && !h.cfg.Store.Unpacked(ctx, img.Layers[len(img.Layers)-1]) {
		return ""
	}
	return id
}

// copyLayers copies the layers that the node lacks. It takes what it can get, and then returns the first ErrMissing.
func (h *Holder) copyLayers(ctx context.Context, key store.Key, img store.Image) (copied bool, missing error) {
	s := h.cfg.Store
	for _, l := range img.Layers {
		_, err := s.Encoding(ctx, l)
		if errors.Is(err, store.ErrMissing) {
			var draft context.Context
			if draft, err = s.Draft(ctx, key); err == nil {
				err = h.cfg.Neighbours.CopyLayer(draft, l, s)
				copied = copied || err == nil
			}
		}
		if err != nil && !errors.Is(err, store.ErrMissing) {
			return copied, err
		}
		if missing == nil {
			missing = err
		}
	}
	return copied, missing
}

// unpackable reports whether each layer is there as a blob or as a snapshot. containerd's own pulls leave such images:
// they skip a layer that another image has unpacked.
func (h *Holder) unpackable(ctx context.Context, img store.Image) bool {
	return !slices.ContainsFunc(img.Layers, func(l store.Layer) bool {
		_, err := h.cfg.Store.Encoding(ctx, l)
		return err != nil && !h.cfg.Store.Unpacked(ctx, l)
	})
}

func (h *Holder) whole(ctx context.Context, hold store.Hold) bool {
	return !slices.ContainsFunc(hold.Blobs, func(d digest.Digest) bool {
		_, err := h.cfg.Store.Size(ctx, d)
		return err != nil
	})
}

// withinSpace runs write if d fits on the disk, and stops write if d turns out larger. It returns the spare bytes that
// have proved too few, so that the next attempt does not fill the disk again for nothing.
func (h *Holder) withinSpace(ctx context.Context, d store.Demand, p placement, write func(context.Context) error) (int64, error) {
	s, tooFew := h.cfg.Store, p.tooFew
	need, err := s.Need(ctx, d)
	if err != nil {
		return tooFew, err
	}
	if need == 0 {
		return 0, write(ctx)
	}
	if p.concurrent && (tooFew > 0 || need > min(smallBytes, s.Spare()/smallAtOnce/smallExpansion)) {
		return tooFew, errNotSmall
	}
	if err := s.MakeRoom(ctx, max(need, tooFew+tooFew/4)); err != nil {
		return tooFew, err
	}
	before := s.Spare()
	if err = s.Guard(ctx, write); !errors.Is(err, store.ErrNoSpace) {
		return 0, err
	}
	if p.concurrent { // another image may have filled the disk
		return tooFew, errNotSmall
	}
	// What was copied stays, and what was unpacked is gone again.
	tooFew = max(1, min(before, s.Spare()))
	return tooFew, fmt.Errorf("unpacked, the image is larger than its manifest says: %w", s.NoSpace(tooFew+tooFew/4))
}

// MakeRoom implements peer.Worker.
func (h *Holder) MakeRoom(ctx context.Context, d store.Demand) error {
	if d.MostBytes() <= h.cfg.Store.Spare() { // d has the layers of all running downloads, and Need looks up each
		return nil
	}
	need, err := h.cfg.Store.Need(ctx, d)
	if err != nil {
		return err
	}
	return h.cfg.Store.MakeRoom(ctx, need)
}
