package stager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/contract/imagesource"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/store"
)

// maxBaseImages is how many earlier versions of an image are offered as bases for deltas.
const maxBaseImages = 3

// admission is a download for which the nodes have been found to have room.
type admission struct {
	layers []store.Layer
	nodes  []string
}

// fromHub puts the blobs of an image into this node's store, from where the nodes copy them. Only what neither this
// node nor a neighbour has crosses the uplink.
func (s *Stager) fromHub(ctx context.Context, source imagesource.Source, key store.Key, nodes []string, progress func(done, total int64)) error {
	ctx, err := s.cfg.Store.Draft(ctx, key)
	if err == nil {
		err = os.MkdirAll(s.cfg.Store.Downloads(), 0o700)
	}
	if err != nil {
		return err
	}
	d := download{Stager: s, source: source, key: key}
	if d.image, err = s.cfg.Store.Resolve(ctx, key.Name.Digest(), key.Arch, d.document); err != nil {
		return explain(err)
	}
	if err := s.admit(ctx, key, admission{d.image.Layers, nodes}); err != nil {
		return err
	}
	defer s.dismiss(key)

	var done, total int64
	var missing []int
	for i, l := range d.image.Layers {
		if _, err := s.cfg.Store.Encoding(ctx, l); err != nil {
			missing, total = append(missing, i), total+l.Size
		}
	}
	progress(done, total)
	for _, i := range missing {
		total -= d.image.Layers[i].Size // until the source says what it sends
		var sent int64
		err := s.cfg.Store.Guard(ctx, func(ctx context.Context) error {
			return d.layer(ctx, i, func(layerDone, layerTotal int64) {
				sent = layerTotal
				progress(done+layerDone, total+layerTotal)
			})
		})
		if errors.Is(err, store.ErrNoSpace) {
			return s.cfg.Store.NoSpace(max(d.image.Layers[i].Size, s.cfg.Store.Spare()+1))
		} else if err != nil {
			return explain(err)
		}
		done, total = done+sent, total+sent
		progress(done, total)
		s.Wake() // the nodes copy each layer at once, so that little is lost if this node dies
	}
	if slices.Contains(nodes, s.cfg.Self) {
		return nil // the holder of this node takes over the draft
	}
	_, err = s.cfg.Store.Hold(ctx, key, d.image, true)
	return err
}

func explain(err error) error {
	if errors.Is(err, imagesource.ErrNotFound) {
		return remedy.Wrap(fmt.Errorf("%w: %w", store.ErrUnusable, err), "push the image to the hub or its registry again")
	}
	if remedy.Of(err) == "" {
		return remedy.Wrap(err, "check the site's connection to the hub; staging continues by itself")
	}
	return err
}

// admit returns store.ErrNoSpace unless a download fits on its nodes, and on this one, beside those that are running.
func (s *Stager) admit(ctx context.Context, key store.Key, a admission) error {
	s.admitting.Lock()
	defer s.admitting.Unlock()
	s.admitted[key] = a
	for _, node := range slices.Compact(slices.Sorted(slices.Values(append([]string{s.cfg.Self}, a.nodes...)))) {
		d := store.Demand{Download: node == s.cfg.Self}
		for _, other := range s.admitted {
			if slices.Contains(other.nodes, node) {
				d.Unpack = append(d.Unpack, other.layers...)
			} else if d.Download {
				d.Fetch = append(d.Fetch, other.layers...)
			}
		}
		ctx, cancel := context.WithTimeout(ctx, silenceLimit)
		err := s.cfg.Worker(node).MakeRoom(ctx, d)
		cancel()
		if errors.Is(err, store.ErrNoSpace) { // a node that cannot say must not keep the image from the others
			delete(s.admitted, key)
			return err
		}
	}
	return nil
}

func (s *Stager) dismiss(key store.Key) {
	s.admitting.Lock()
	defer s.admitting.Unlock()
	delete(s.admitted, key)
}

// abandon removes the partial downloads of an image that is no longer wanted.
func (s *Stager) abandon(ctx context.Context, key store.Key) {
	if img, err := s.cfg.Store.Resolve(ctx, key.Name.Digest(), key.Arch, nil); err == nil {
		s.cfg.Store.DiscardDownloads(img.Layers)
	}
}

// download is one attempt at one image of the hub.
type download struct {
	*Stager
	source imagesource.Source
	key    store.Key
	image  store.Image
}

// document is a store.Getter.
func (d download) document(ctx context.Context, doc ocispec.Descriptor, manifest digest.Digest) ([]byte, error) {
	if data, err := d.cfg.Neighbours.Document(ctx, doc, manifest); err == nil {
		return data, nil
	}
	root := d.key.Name.Digest().String()
	if manifest == "" {
		return d.source.Manifest(ctx, root, doc.Digest.String())
	}
	unlock, err := d.cfg.Store.Lock(ctx, doc.Digest.String())
	if err != nil {
		return nil, err
	}
	defer unlock()
	file, err := d.source.Fetch(ctx, imagesource.Request{
		Layer: imagesource.Layer{Image: root, Manifest: manifest.String(), Digest: doc.Digest.String(), Size: doc.Size},
		Dir:   d.cfg.Store.Downloads(),
	})
	if err != nil {
		return nil, err
	}
	data, err := os.ReadFile(file.Path)
	return data, errors.Join(err, os.Remove(file.Path))
}

// layer fetches one layer. progress is called only for what crosses the uplink.
func (d download) layer(ctx context.Context, index int, progress func(done, total int64)) error {
	s, l := d.cfg.Store, d.image.Layers[index]
	unlock, err := s.Lock(ctx, l.Digest.String()) // images share layers
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := s.Encoding(ctx, l); !errors.Is(err, store.ErrMissing) {
		return err
	}
	if err := d.cfg.Neighbours.CopyLayer(ctx, l, s); !errors.Is(err, store.ErrMissing) {
		return err
	}
	if err := d.cfg.Neighbours.TakeDownload(ctx, l, s); err != nil {
		d.cfg.Log.Warn("the last leader's partial download was not taken over", "layer", l.Digest, "err", err)
	}
	file, err := d.source.Fetch(ctx, imagesource.Request{
		Layer: sourceLayer(d.image, index), Dir: s.Downloads(), Bases: d.bases(ctx), Progress: progress,
		Space: max(1, s.Spare()/2), // the result is written a second time, into containerd
	})
	if err != nil {
		return err
	}
	err = s.WriteLayer(ctx, l, store.Blob{Digest: digest.Digest(file.Digest), Size: file.Size}, func(offset int64) (io.ReadCloser, error) {
		f, err := os.Open(file.Path)
		if err != nil {
			return nil, err
		}
		return struct {
			io.Reader
			io.Closer
		}{io.NewSectionReader(f, offset, file.Size-offset), f}, nil
	})
	if err == nil || errors.Is(err, store.ErrCorrupt) {
		s.DiscardDownloads([]store.Layer{l})
	}
	return err
}

func sourceLayer(img store.Image, index int) imagesource.Layer {
	l := img.Layers[index]
	return imagesource.Layer{
		Image: img.Root().String(), Manifest: img.Manifest().Digest.String(),
		Digest: l.Digest.String(), Size: l.Size, DiffID: l.DiffID.String(), Index: index,
	}
}

// bases returns the layers that this node has of earlier versions of the image. Without any, layers come whole.
func (d download) bases(ctx context.Context) []imagesource.Base {
	s := d.cfg.Store
	holds, _ := s.Holds(ctx)
	holds = slices.DeleteFunc(holds, func(h store.Hold) bool {
		return h.Arch != d.key.Arch || h.Name.Repository() != d.key.Name.Repository() || h.Root == d.image.Root()
	})
	seen := map[digest.Digest]bool{}
	for _, l := range d.image.Layers {
		seen[l.DiffID] = true
	}
	var bases []imagesource.Base
	for _, h := range holds[:min(len(holds), maxBaseImages)] {
		img, err := s.Resolve(ctx, h.Root, h.Arch, nil)
		if err != nil {
			continue
		}
		for i, l := range img.Layers {
			if blob, err := s.Encoding(ctx, l); err == nil && !seen[l.DiffID] {
				seen[l.DiffID] = true
				open := func() (io.ReadCloser, error) { return s.Open(ctx, blob.Digest, 0) }
				bases = append(bases, imagesource.Base{Layer: sourceLayer(img, i), Open: open})
			}
		}
	}
	return bases
}
