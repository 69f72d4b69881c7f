package holder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

// replaceLost restores the images that have lost a corrupt blob, and notes those that stay damaged. Archives are large,
// so the repeated attempts leave them out: the loader imports a new one by itself.
func (h *Holder) replaceLost(ctx context.Context, fromArchives bool, pace io.Writer) error {
	tried := map[digest.Digest]bool{}
	// A restored manifest can lead to further corrupt blobs.
	for first := true; ; first = false {
		lost, err := h.cfg.Store.Lost(ctx)
		before := len(tried)
		for _, d := range lost {
			tried[d] = true
		}
		if err != nil || (!first && len(tried) == before) {
			return err
		}
		err = h.replaceBlobs(ctx, lost, fromArchives, pace)
		if err != nil {
			return err
		}
	}
}

func (h *Holder) replaceBlobs(ctx context.Context, lost []digest.Digest, fromArchives bool, pace io.Writer) (err error) {
	s := h.cfg.Store
	var all, damaged []store.Stored
	if len(lost) > 0 {
		all, err = s.Inventory(ctx)
		if err != nil {
			return err
		}
	}
	stillLost := map[digest.Digest]bool{}
	isLost := func(d digest.Digest) bool { return slices.Contains(lost, d) }
	for _, img := range all {
		blobs, _, err := h.blobsOf(ctx, img)
		if err != nil {
			return err
		}
		if img.Arch != store.Arch || !slices.ContainsFunc(blobs, isLost) {
			continue
		}
		err = h.replace(ctx, img, fromArchives)
		if err == nil {
			h.cfg.Log.Info("damaged image replaced", "image", img.String())
			h.verify(ctx, img, map[digest.Digest]bool{}, pace) // the files could not be compared without the blob
			continue
		}
		h.cfg.Log.Debug("damaged image not replaced", "image", img.String(), "err", err)
		damaged = append(damaged, img)
		for _, d := range blobs {
			stillLost[d] = true
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, d := range lost {
		if !stillLost[d] {
			s.Forget(ctx, d)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.damaged = damaged
	return nil
}

// blobsOf returns the blobs that an image needs, and its layers, as far as the node has the documents that list them.
func (h *Holder) blobsOf(ctx context.Context, img store.Stored) ([]digest.Digest, []store.Layer, error) {
	blobs := slices.Clone(img.Blobs)
	noteMissing := func(_ context.Context, d ocispec.Descriptor, _ digest.Digest) ([]byte, error) {
		blobs = append(blobs, d.Digest)
		return nil, store.ErrMissing
	}
	resolved, err := h.cfg.Store.Resolve(ctx, img.Root, img.Arch, noteMissing)
	if errors.Is(err, store.ErrMissing) || errors.Is(err, store.ErrUnusable) {
		return blobs, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	for _, d := range append(resolved.Path, resolved.Config) {
		blobs = append(blobs, d.Digest)
	}
	for _, l := range resolved.Layers {
		blobs = append(blobs, l.Digest)
	}
	return blobs, resolved.Layers, nil
}

// replace takes the missing blobs from the neighbours, or else from the archives that the image was loaded from. The
// leader fetches those of an assigned image from the hub.
func (h *Holder) replace(ctx context.Context, img store.Stored, fromArchives bool) error {
	place := func() error {
		_, err := h.place(ctx, placement{Image: peer.Image{Name: img.Name}, root: img.Root})
		return err
	}
	err := place()
	for _, name := range img.Names {
		if err == nil || !fromArchives || h.cfg.Archives == nil {
			break
		}
		for _, file := range h.cfg.Archives(string(name)) {
			if err != nil {
				err = h.cfg.Store.WithArchive(ctx, file, place)
			}
		}
	}
	if err != nil {
		return err
	}
	return h.cfg.Store.Announce(ctx, img)
}

// Damaged returns the damaged images that are pinned or in use.
func (h *Holder) Damaged() []error { return h.damage(true) }

// DamagedUnused returns the other damaged images.
func (h *Holder) DamagedUnused() []error { return h.damage(false) }

func (h *Holder) damage(needed bool) (all []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, img := range h.damaged {
		if img.Needed != needed {
			continue
		}
		hub := ""
		if img.Pinned {
			hub = "check the uplink if the hub serves the image; otherwise "
		}
		all = append(all, remedy.Wrap(fmt.Errorf("image %s is damaged on this node, and no good copy was found", img),
			"%scopy an archive of the image into agent/images in the data directory, or download it with "+
				"`sudo atoll ctr content fetch %s`; then check the disk", hub, img.Name.At(img.Root)))
	}
	return all
}
