// Package siteimages says which container images sites run. A site reports the bundle of each app, and the bundle names
// the images, so the answer needs no traffic to sites and holds for offline and old sites too.
package siteimages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/regions/parent"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
)

// cachedBundles covers a fleet in which every site has a variant of its own. An entry is a few hundred bytes.
const cachedBundles = 32768

// Config is what an Index needs.
type Config struct {
	Sites   *sites.Store
	Bundle  func(wire.Digest) ([]byte, error)
	Regions func(ctx context.Context, path string) []parent.RegionAnswer
}

// Index reads each bundle once. It is safe for concurrent use.
type Index struct {
	cfg   Config
	cache *lru.Cache // *bundleImages by digest
}

// New returns an empty index.
func New(cfg Config) *Index { return &Index{cfg: cfg, cache: lru.New(cachedBundles)} }

// Image is a reference as its author wrote it, with the digest that the hub has pinned, if any.
type Image struct {
	Reference string
	Digest    wire.Digest
}

type bundleImages struct {
	images []Image
	// These are set only if a reference has a variable.
	variables map[string]wire.Variable
	pinned    []wire.Image
}

func imagesIn(b *wire.Bundle) *bundleImages {
	out := &bundleImages{}
	add := func(image Image) {
		if !slices.Contains(out.images, image) {
			out.images = append(out.images, image)
		}
	}
	objects := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		objects = append(objects, h.Object)
	}
	for _, object := range objects {
		for _, use := range wire.ImagesOf(object) {
			image := Image{Reference: use.Reference}
			if i := slices.IndexFunc(b.Images, func(pin wire.Image) bool { return pin.Pinned() == use.Reference || pin.Reference == use.Reference }); i >= 0 {
				image = Image{b.Images[i].Reference, b.Images[i].Digest}
			}
			if add(image); hasVariable(use.Reference) {
				out.variables, out.pinned = b.Variables, b.Images
			}
		}
	}
	for _, image := range b.Images {
		if image.Listed {
			add(Image{image.Reference, image.Digest})
		}
	}
	return out
}

func hasVariable(reference string) bool { return strings.Contains(reference, "${") }

// with fills a site's variables in. own is sites.Seat.Own.
func (b *bundleImages) with(app, own string) []Image {
	if b.variables == nil {
		return b.images
	}
	var given map[string]map[string]any // by app
	if own != "" && wire.Unmarshal([]byte(own), &given) != nil {
		return b.images
	}
	values, _ := wire.Resolve(b.variables, given[app]) // the values may be those of a later bundle, with other variables
	images := slices.Clone(b.images)
	for i, image := range images {
		if filled, err := wire.Fill(image.Reference, values); err == nil && hasVariable(image.Reference) {
			images[i].Reference = fmt.Sprint(filled)
			if j := slices.IndexFunc(b.pinned, func(pin wire.Image) bool { return pin.Reference == images[i].Reference }); j >= 0 {
				images[i].Digest = b.pinned[j].Digest
			}
		}
	}
	return images
}

// A Reader looks up images for one request. It remembers the bundles that cannot be read, which the Index does not.
type Reader struct {
	index  *Index
	failed map[wire.Digest]error
}

// Reader returns a reader for one goroutine.
func (x *Index) Reader() *Reader { return &Reader{x, map[wire.Digest]error{}} }

func (r *Reader) bundle(d wire.Digest) (*bundleImages, error) {
	if d == "" {
		return &bundleImages{}, nil
	}
	if cached, ok := r.index.cache.Get(d); ok {
		return cached.(*bundleImages), nil
	}
	if err := r.failed[d]; err != nil {
		return nil, err
	}
	data, err := r.index.cfg.Bundle(d)
	if errors.Is(err, content.ErrNotFound) {
		err = errors.New("the hub does not have it")
	}
	var b *wire.Bundle
	if err == nil {
		b, err = wire.DecodeBundle(data)
	}
	if err != nil {
		r.failed[d] = fmt.Errorf("read bundle %s: %w", d.Short(), err)
		return nil, r.failed[d]
	}
	images := imagesIn(b)
	r.index.cache.Add(d, images)
	return images, nil
}

// Running returns the images of the bundle that a site has applied last.
func (r *Reader) Running(s *sites.Seat, st sites.AppState) ([]Image, error) {
	b, err := r.bundle(st.Bundle)
	if err != nil {
		return nil, err
	}
	// The hub knows only the assigned values of variables, and the site may still run with earlier ones.
	applied := slices.Contains([]wire.State{wire.StateHealthy, wire.StateHeld, wire.StateProgressing, wire.StateDegraded}, st.State)
	if !applied || st.Wait != "" || st.Bundle != st.Wanted || !assignment.Accepted(s) {
		return b.images, nil
	}
	return b.with(st.App, s.Own), nil
}

// Assigned returns the references of a bundle with a site's present variables; none if the bundle cannot be read.
func (r *Reader) Assigned(s *sites.Seat, app string, d wire.Digest) []string {
	b, err := r.bundle(d)
	if err != nil {
		return nil
	}
	return References(b.with(app, s.Own))
}

// Written returns the references of bundles, with the names of variables in them.
func (r *Reader) Written(digests ...string) ([]string, error) {
	var all []Image
	for _, d := range digests {
		b, err := r.bundle(wire.Digest(d))
		if err != nil {
			return nil, err
		}
		all = append(all, b.images...)
	}
	return References(all), nil
}

// References returns the sorted references of images, each once.
func References(images []Image) (references []string) {
	for _, image := range images {
		references = append(references, image.Reference)
	}
	slices.Sort(references)
	return slices.Compact(references)
}

// Compare sorts two lists of references into those that only one has and those that both have.
func Compare(before, after []string) (change hubapi.ImageChange) {
	for _, reference := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(before, after)))) {
		switch was, is := slices.Contains(before, reference), slices.Contains(after, reference); {
		case was && is:
			change.Unchanged = append(change.Unchanged, reference)
		case was:
			change.Before = append(change.Before, reference)
		default:
			change.After = append(change.After, reference)
		}
	}
	return change
}
