package render

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/pinning"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// ImagePlan is one image of an app that changes, or an image that needs attention.
type ImagePlan struct {
	App       string      `json:"app"`
	Reference string      `json:"reference"`
	Digest    wire.Digest `json:"digest,omitempty"` // empty if sites pull the image from its registry
	// Bytes is the most that one site fetches of the image, before deltas; -1 if that is not known.
	Bytes int64  `json:"bytes"`
	Note  string `json:"note,omitempty"`
}

// imageCosts computes what sites fetch of the images that the hub serves.
type imageCosts struct {
	c         *comparison
	byBundle  map[wire.Digest][]wire.Image
	platforms map[wire.Digest][]pinning.Platform // by image; nil if no site gets a new image
	bySite    map[string]int64                   // by a site's architectures and bundles, before and after
	byApp     map[string]int64                   // the most for one site
	byImage   map[appImage]int64                 // the same; only images that are new to some site
}

// newImageCosts reads the manifests of the old and the new images, if any site gets a new image.
func newImageCosts(ctx context.Context, w *work, c *comparison) *imageCosts {
	costs := &imageCosts{
		c: c, byBundle: map[wire.Digest][]wire.Image{},
		bySite: map[string]int64{}, byApp: map[string]int64{}, byImage: map[appImage]int64{},
	}
	pinned := slices.ContainsFunc(w.imageSets, func(set *imageSet) bool { return set.adds })
	if !pinned || w.renderer.Accepted || w.renderer.Images == nil {
		return costs
	}
	changed := false
	for _, s := range w.sites {
		before := c.previous.Sites[s.name]
		for _, a := range c.r.Sites[s.name] {
			changed = changed || !slices.Equal(costs.imagesOf(before[a.App]), costs.imagesOf(a.Digest))
			costs.imagesOf(a.Digest)
		}
		for _, bundle := range before {
			costs.imagesOf(bundle)
		}
	}
	if changed {
		costs.platforms = w.renderer.Images.Inspect(ctx, slices.Concat(slices.Collect(maps.Values(costs.byBundle))...))
	}
	return costs
}

// imagesOf returns the images of a bundle that have a digest.
func (costs *imageCosts) imagesOf(bundle wire.Digest) []wire.Image {
	images, known := costs.byBundle[bundle]
	if !known {
		var b struct{ Images []wire.Image }
		if data := costs.c.old(bundle); bytes.Contains(data, []byte(`"images":[{`)) && json.Unmarshal(data, &b) == nil {
			images = slices.DeleteFunc(b.Images, func(i wire.Image) bool { return i.Digest == "" })
		}
		costs.byBundle[bundle] = images
	}
	return images
}

// site returns the bytes of images that a site fetches. Layers that its assigned bundles have are not counted.
func (costs *imageCosts) site(s *place) int64 {
	if costs.platforms == nil {
		return 0
	}
	before, apps := costs.c.previous.Sites[s.name], costs.c.r.Sites[s.name]
	var key strings.Builder
	fmt.Fprint(&key, s.architectures, slices.Sorted(maps.Values(before)))
	for _, a := range apps {
		if a.Unfit == "" && a.Digest != before[a.App] {
			key.WriteString(string(a.Digest))
		}
	}
	total, known := costs.bySite[key.String()]
	if known {
		return total
	}
	had := map[wire.Digest]int64{}
	for _, bundle := range before {
		for _, image := range costs.imagesOf(bundle) {
			maps.Copy(had, costs.blobs(image, s.architectures))
			had[image.Digest] = 0
		}
	}
	forSite := map[wire.Digest]int64{}
	for _, a := range apps {
		if a.Unfit != "" || a.Digest == before[a.App] {
			continue
		}
		forApp := map[wire.Digest]int64{}
		for _, image := range costs.imagesOf(a.Digest) {
			if _, has := had[image.Digest]; has {
				continue
			}
			missing := costs.blobs(image, s.architectures)
			maps.DeleteFunc(missing, func(d wire.Digest, _ int64) bool { _, has := had[d]; return has })
			at := appImage{a.App, image.Reference}
			costs.byImage[at] = max(costs.byImage[at], sum(missing))
			maps.Copy(forApp, missing)
		}
		costs.byApp[a.App] = max(costs.byApp[a.App], sum(forApp))
		maps.Copy(forSite, forApp)
	}
	costs.bySite[key.String()] = sum(forSite)
	return sum(forSite)
}

// blobs returns an image's content for some architectures. Where those are not known, the largest platform counts.
func (costs *imageCosts) blobs(image wire.Image, architectures []string) map[wire.Digest]int64 {
	blobs := map[wire.Digest]int64{}
	for _, p := range costs.platforms[image.Digest] {
		switch {
		case len(architectures) == 0 && sum(p.Blobs) > sum(blobs):
			blobs = maps.Clone(p.Blobs)
		case len(architectures) > 0 && (slices.Contains(architectures, p.Arch) || len(costs.platforms[image.Digest]) == 1):
			maps.Copy(blobs, p.Blobs)
		}
	}
	return blobs
}

func sum(sizes map[wire.Digest]int64) (total int64) {
	for _, n := range sizes {
		total += n
	}
	return total
}

// addImages completes a plan whose apps are known.
func (costs *imageCosts) addImages(w *work, p *Plan) {
	changes := map[string]bool{}
	for i, a := range p.Apps {
		changes[a.Name] = a.Change != "same"
		p.Apps[i].Bytes += costs.byApp[a.Name]
	}
	if w.renderer.Accepted {
		return
	}
	listed := map[appImage]bool{}
	for _, set := range w.imageSets {
		for i, pin := range set.pins {
			at := appImage{set.v.app.Name, set.references[i]}
			if len(set.sites) == 0 || at.reference == "" || pin.Problem != "" || (!changes[at.app] && !pin.Notable) {
				continue
			}
			row := ImagePlan{App: at.app, Reference: at.reference, Digest: pin.Digest, Note: pin.Note}
			fetched, isNew := costs.byImage[at]
			_, inspected := costs.platforms[pin.Digest]
			if row.Bytes = fetched; (isNew && !inspected) || (pin.Digest == "" && changes[at.app] && costs.newToSome(set, i)) {
				row.Bytes = -1
			}
			if isNew && inspected {
				p.Warnings = append(costs.checkArchitectures(set, i), p.Warnings...)
			}
			if !listed[at] {
				listed[at], p.Images = true, append(p.Images, row)
			}
		}
	}
	slices.SortFunc(p.Images, func(a, b ImagePlan) int {
		return cmp.Or(cmp.Compare(a.App, b.App), cmp.Compare(a.Reference, b.Reference))
	})
}

// newToSome reports whether some site may have to pull an image that the hub does not serve.
func (costs *imageCosts) newToSome(set *imageSet, i int) bool {
	if set.uses[i].PullPolicy == "Never" {
		return false
	}
	quoted, _ := json.Marshal(set.references[i]) // a string always encodes
	checked := map[wire.Digest]bool{}
	for _, s := range set.sites {
		if bundle := costs.c.previous.Sites[s.name][set.v.app.Name]; !checked[bundle] {
			if checked[bundle] = true; !bytes.Contains(costs.c.old(bundle), quoted) {
				return true
			}
		}
	}
	return false
}

// checkArchitectures warns of an image that lacks the architecture of some nodes. An image volume holds files for any
// architecture, and a pod that selects nodes by architecture is taken to know its image.
func (costs *imageCosts) checkArchitectures(set *imageSet, i int) []string {
	use := set.uses[i]
	var built []string
	for _, p := range costs.platforms[set.pins[i].Digest] {
		built = append(built, p.Arch)
	}
	placement := fmt.Sprint(use.PodSpec["nodeSelector"], use.PodSpec["affinity"])
	if slices.Contains(built, "") || (use.Volume && len(built) == 1) || strings.Contains(placement, "kubernetes.io/arch") {
		return nil
	}
	lacking := map[string][]string{} // sites by architecture
	for _, s := range set.sites {
		for _, arch := range s.architectures {
			if !slices.Contains(built, arch) {
				lacking[arch] = append(lacking[arch], s.name)
			}
		}
	}
	var warnings []string
	for _, arch := range slices.Sorted(maps.Keys(lacking)) {
		text := fmt.Sprintf("image %s is not built for linux/%s, which %s (%s) %s; it has %s", set.references[i], arch,
			prose.Count(len(lacking[arch]), "site"), someOf(lacking[arch]), prose.Pick(len(lacking[arch]), "runs", "run"),
			cmp.Or(strings.Join(built, ", "), "no Linux image"))
		warnings = append(warnings, repo.Finding{File: set.v.app.File, Text: text,
			Try: "push an index with that architecture, or narrow the app's targets"}.String())
	}
	return warnings
}

// uncountedImages ends the plan's first line, whose figures leave out the images of unknown size.
func (p Plan) uncountedImages() string {
	unknown := map[string]bool{}
	for _, image := range p.Images {
		if image.Bytes < 0 {
			unknown[image.Reference] = true
		}
	}
	if len(unknown) == 0 {
		return ""
	}
	return ", plus " + prose.Count(len(unknown), "image") + " of unknown size"
}

// writeImages writes nothing for a rendering without a hub, which knows nothing about any image.
func writeImages(b *strings.Builder, images []ImagePlan) {
	if !slices.ContainsFunc(images, func(i ImagePlan) bool { return i.Digest != "" || i.Note != "" }) {
		return
	}
	tw := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "\nIMAGE\tAPP\tDIGEST\tBYTES\tNOTE")
	for _, image := range images[:min(len(images), maxListed)] {
		fetched := "?"
		if image.Bytes >= 0 {
			fetched = prose.Bytes(image.Bytes)
		}
		name, _, _ := strings.Cut(image.Reference, "@")
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", repo.Printable(name), image.App, cmp.Or(image.Digest.Short(), "-"), fetched,
			cmp.Or(repo.Printable(image.Note), "-"))
	}
	_ = tw.Flush() // into memory
	if more := len(images) - maxListed; more > 0 {
		fmt.Fprintf(b, "and %s more\n", prose.Count(more, "image"))
	}
}
