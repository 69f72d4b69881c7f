// Package staging is the contract between the fleet agent, which knows the images that a site needs, and the stager,
// which puts them on the nodes. Neither imports the other, so both import this package.
package staging

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/imagesource"
)

// Stager puts images on every node that could run them, and keeps them there. It is level-triggered, and its methods
// may be called concurrently.
type Stager interface {
	// Run stages until ctx ends. The agent calls Run on the leader, once for each term. Nodes keep their images while
	// Run is not running, and until the first Want. changed is called when the result of Progress may differ; it must
	// not block. When Run returns, the wanted sets are forgotten.
	Run(ctx context.Context, source imagesource.Source, changed func())

	// Want replaces all wanted sets, and does not block. Images that no set names are released, so the first call of a
	// term must name the current and the last good bundle of every app. The caller must not modify sets afterwards.
	Want(sets []Set)

	// Progress reports on one set of the last Want. A set without images is complete at once. An unknown set is not.
	Progress(app, bundle string) Progress
}

// Role is why a set is wanted. Where sets give one tag different digests, the lowest role decides what the tag means.
type Role int

// The roles.
const (
	Current Role = iota
	Staging
	LastGood
)

// Set is the images of one bundle of one app.
type Set struct {
	App, Bundle string
	Role        Role
	Images      []Image // a reference may occur more than once
	Binaries    []Binary
	// Paused sets get only what the site already has. Partial downloads are kept.
	Paused bool
}

// Binary is a download of atoll that the bundle's ClusterVersion names. No field has been validated.
type Binary struct {
	Version, Arch, SHA256 string
	URL                   string // empty if the hub serves the binary
}

// Image is one use of an image.
type Image struct {
	// Reference is spelled as in the pod spec, with or without a tag or a digest.
	Reference string
	// Digest is set if the hub serves the image. Otherwise one node pulls Reference from its registry.
	Digest string
	// Pod selects the nodes, by NodeName, NodeSelector, the required node affinity and Tolerations. No other field is
	// read. Nil selects every node. The stager follows the nodes as they come and go.
	Pod *corev1.PodSpec
	// PullSecrets are the pod's image pull secrets. They go to the node that pulls, and to no disk.
	PullSecrets []corev1.Secret
	// NeverPull is imagePullPolicy Never: the image is taken from the hub or from a node, but from no registry.
	NeverPull bool
	// Optional images are staged where that is possible, but the set is complete without them. Use it for a workload
	// that has no replicas.
	Optional bool
}

// Progress is the state of one set.
type Progress struct {
	// Complete means that every live node holds those images of the set that it could run.
	Complete bool
	// DoneBytes and TotalBytes count what crosses the uplink. TotalBytes grows as manifests arrive, and shrinks when a
	// delta replaces a layer. Both are zero if the site had everything.
	DoneBytes, TotalBytes int64
	// Problem is why staging does not advance, with a remedy (package remedy). The stager keeps trying.
	Problem error
	// Permanent means that Problem lies in the release: an image does not exist, its registry refuses the credentials,
	// or it lacks a node's architecture.
	Permanent bool
	// Paused means that the set is paused and needs a download. That is no Problem.
	Paused bool
}
