// Package peer is the protocol by which the nodes of a site hand images to each other, and by which the leader assigns
// images to nodes: JSON over HTTP, which package peers carries over the pod network.
//
// Every node may read. Only servers may assign, or ask for a pull.
package peer

import (
	"context"
	"io"

	"github.com/opencontainers/go-digest"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/pkg/images/store"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// Assignment is all that a node has to hold.
type Assignment struct {
	Images []Image `json:"images,omitempty"` // the most urgent first
	// Relayed are images that the node may have fetched for other nodes. It keeps them, but neither fetches nor unpacks
	// them.
	Relayed []store.Key `json:"relayed,omitempty"`
}

// Image is one image of an Assignment.
type Image struct {
	Name store.Name   `json:"name"`
	Tags []store.Name `json:"tags,omitempty"` // tags that a release pins to Name
	// Needed is set if the site runs the image or may roll back to it, so that lacking it is a problem.
	Needed bool `json:"needed,omitempty"`
}

// State is how far a node has got with an image. The zero value means that the node is working on it.
type State struct {
	// Ready means that a pod can start from the image.
	Ready bool `json:"ready,omitempty"`
	// Missing means that some part has to come from outside the site. An image can be Ready although a blob is Missing.
	Missing bool           `json:"missing,omitempty"`
	Problem *peers.Problem `json:"problem,omitempty"`
}

// States are the states of the assigned images.
type States map[store.Name]State

// Pull asks a node to pull an assigned image from its registry.
type Pull struct {
	Name        store.Name        `json:"name"`
	Credentials []*cri.AuthConfig `json:"credentials,omitempty"` // tried in order
}

// pullEvent is one line of the answer to a Pull.
type pullEvent struct {
	DoneBytes  int64          `json:"doneBytes,omitempty"`
	TotalBytes int64          `json:"totalBytes,omitempty"`
	Ended      bool           `json:"ended,omitempty"`
	Problem    *peers.Problem `json:"problem,omitempty"`
}

// Worker is what the leader asks of a node.
type Worker interface {
	// Assign replaces the node's assignment.
	Assign(ctx context.Context, a Assignment) (States, error)
	// MakeRoom returns store.ErrNoSpace if d does not fit on the node.
	MakeRoom(ctx context.Context, d store.Demand) error
	// Pull returns when the node has the image. It calls progress at least once a second.
	Pull(ctx context.Context, p Pull, progress func(doneBytes, totalBytes int64)) error
}

// Library is what nodes may read from a node. Its methods return store.ErrMissing for what the node lacks.
type Library interface {
	Lookup(ctx context.Context, name store.Name) (store.Known, error)
	Encoding(ctx context.Context, l store.Layer) (store.Blob, error)
	Size(ctx context.Context, d digest.Digest) (int64, error)
	Read(ctx context.Context, d digest.Digest, offset int64, w io.Writer) error
	// A new leader takes over what the last one had downloaded. Only servers may ask.
	DownloadOf(d digest.Digest) (store.Download, error)
	GiveDownload(d digest.Digest, w io.Writer) error
}
