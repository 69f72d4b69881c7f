package render

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// bundleKey names a bundle: a variant with the digests of one set of images. Sites whose variables name different
// images thus get different bundles, and a bundle names exactly the images that its sites may fetch.
type bundleKey struct {
	v      *variant
	images *imageSet // nil if the images add nothing to the variant's bundle
}

// additions returns what the set adds to the variant's bundle: the pins of pod specs by their reference as written,
// and the new entries of Bundle.Images.
func (set *imageSet) additions() (written map[string]wire.Image, images []wire.Image) {
	written = map[string]wire.Image{}
	for i, use := range set.uses {
		image := wire.Image{Reference: set.references[i], Digest: set.pins[i].Digest, Listed: use.object == nil}
		if image.Reference == "" || set.pins[i].Problem != "" || (image.Digest == "" && !image.Listed) {
			continue
		}
		if !image.Listed {
			written[use.Reference] = image
		}
		if !slices.Contains(set.v.madeImages, image) {
			images = append(images, image)
		}
	}
	return written, images
}

// bundleKeys returns the bundles that sites need, in the order of the variants, with the number of their sites.
func (w *work) bundleKeys() (keys []bundleKey, sites map[bundleKey]int) {
	adding := map[*variant][]bundleKey{}
	for _, set := range w.imageSets {
		written, images := set.additions()
		if set.adds = len(written)+len(images) > 0; set.adds {
			adding[set.v] = append(adding[set.v], bundleKey{set.v, set})
		}
	}
	sites = map[bundleKey]int{}
	for _, s := range w.sites {
		for _, a := range s.apps {
			sites[a.bundleKey()]++
		}
	}
	for _, v := range w.variants {
		keys = append(append(keys, bundleKey{v: v}), adding[v]...)
	}
	return slices.DeleteFunc(keys, func(k bundleKey) bool { return sites[k] == 0 }), sites
}

func (a *onSite) bundleKey() bundleKey {
	if a.images != nil && a.images.adds {
		return bundleKey{a.v, a.images}
	}
	return bundleKey{v: a.v}
}

// bundleWithImages returns a bundle and its Variant.Key. A new bundle that is the same for all of the variant's sites
// takes the variant's own key, so that rendering the release again finds it without running the engine.
func (w *work) bundleWithImages(k bundleKey) (data []byte, key string, err error) {
	key = k.v.key()
	if data, _, err = w.bundle(k.v); err != nil || k.images == nil {
		return data, key, err
	}
	written, images := k.images.additions()
	if k.v.made != nil || slices.ContainsFunc(k.images.uses, imageUse.hasVariables) {
		// Sets that differ only in references without a pin share the key, and the bundle.
		key += " " + wire.DigestOf(fmt.Append(nil, written, images)).Short()
		if w.renderer.Made != nil {
			if made, err := w.renderer.Made(k.v.app.Name, key); made != nil || err != nil {
				return made, key, err
			}
		}
	}
	b, err := wire.DecodeBundle(data)
	if err != nil {
		return nil, key, err
	}
	pinObjects(b, written)
	if b.Images = mergeImages(append(b.Images, images...)); len(b.Images) > wire.MaxBundleImages {
		return nil, key, fmt.Errorf("app %s has %d images, more than %d", b.App, len(b.Images), wire.MaxBundleImages)
	}
	if k.images.hosted() {
		b.Requires = max(b.Requires, wire.CapabilityStaging)
	}
	if data, _, err = b.Encode(); err == nil && len(data) > wire.MaxBundle {
		err = fmt.Errorf("the bundle of %s has %d bytes, more than %d", b.App, len(data), wire.MaxBundle)
	}
	return data, key, err
}

func pinObjects(b *wire.Bundle, written map[string]wire.Image) {
	objects := slices.Clone(b.Objects)
	for _, h := range b.Hooks {
		objects = append(objects, h.Object)
	}
	for _, object := range objects {
		for _, use := range wire.ImagesOf(object) {
			if image, ok := written[use.Reference]; ok && use.PullPolicy != "Never" {
				use.Pin(image)
			}
		}
	}
}

// mergeImages sorts images and keeps one entry for each reference.
func mergeImages(images []wire.Image) (merged []wire.Image) {
	slices.SortStableFunc(images, func(a, b wire.Image) int { return cmp.Compare(a.Reference, b.Reference) })
	for _, image := range images {
		if n := len(merged) - 1; n >= 0 && merged[n].Reference == image.Reference {
			merged[n].Digest, merged[n].Listed = cmp.Or(image.Digest, merged[n].Digest), merged[n].Listed || image.Listed
		} else {
			merged = append(merged, image)
		}
	}
	return merged
}

// maxVariants is how many variants of one app a Release object can list.
const maxVariants = 1000

// addVariant appends a variant, or adds its sites to an earlier one with the same key.
func (r *Result) addVariant(v Variant) error {
	count := 0
	for i := len(r.Variants) - 1; i >= 0 && r.Variants[i].App == v.App; i-- {
		if count++; r.Variants[i].Key == v.Key {
			r.Variants[i].Sites += v.Sites
			return nil
		}
	}
	if count == maxVariants {
		return fmt.Errorf("app %s has more than %d variants: use fewer overlays, or fewer images through variables",
			v.App, maxVariants)
	}
	r.Variants = append(r.Variants, v)
	return nil
}
