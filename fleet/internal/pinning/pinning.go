// Package pinning is the contract between the renderer, which finds image references, and the hub, which decides the
// digest of each. To pin a reference is to fix the digest that a release uses for it.
package pinning

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Resolver answers for one rendering.
type Resolver interface {
	// Pin returns one answer for each request, in order. An error is about the hub, not about an image.
	Pin(ctx context.Context, requests []Request) ([]Pin, error)
	// Inspect returns the platforms of images by digest. It leaves out the images that it cannot read now.
	Inspect(ctx context.Context, images []wire.Image) map[wire.Digest][]Platform
}

// Recorder is a Resolver that records a release, which may take several renderings.
type Recorder interface {
	// Cover names the apps of a rendering, before its call of Pin.
	Cover(ctx context.Context, apps []App) error
}

// App is an app of a rendering.
type App struct {
	Name, Team string
	// Reused reports that the app keeps bundles that were made before. Pin is not asked for the images pinned in those.
	Reused bool
}

// Request is one reference of one app, with variables filled in.
type Request struct {
	App, Reference string
	Team           string // of the app; empty for the platform
	Repin          string // the app's `repin` value
	// Preloaded reports that every use has the pull policy Never.
	Preloaded bool
	// Idle reports that no use asks for a pod at present, so the image need not exist yet.
	Idle bool
	// Unused reports that only variants without a site have the reference.
	Unused bool
}

// Pin is the decision about a reference.
type Pin struct {
	// Digest is empty if sites pull the reference as written, or if there is a Problem.
	Digest wire.Digest
	// Hosted reports that only the hub has the image, so a site that cannot fetch from the hub cannot run it.
	Hosted bool
	// Note is for the plan, which shows it if the app changes or if Notable is set.
	Note    string
	Notable bool
	// Problem is why the image cannot be released. It refuses the commit unless Inherited is set: the previous release
	// had the same problem, and only the sites that need the image are held back.
	Problem, Remedy string
	Inherited       bool
}

// Platform is one Linux image of an index, or the only image of a manifest.
type Platform struct {
	Arch  string                // as amd64; empty if the image does not say
	Blobs map[wire.Digest]int64 // the sizes in bytes of its manifests, config and layers
}
