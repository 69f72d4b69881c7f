package rebuild

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	catalogFormat versioned.Format = 1

	// recordAfter gathers the changes of one pull, or of one release, into one write.
	recordAfter = 2 * time.Second
	retryAfter  = time.Minute
)

// catalog is what only meta.db knows of the images. Unlike meta.db it does not change when a container starts, so a
// power cut seldom meets a write to it.
type catalog struct {
	Images []image                             `json:"images"`
	Blobs  map[digest.Digest]map[string]string `json:"blobs"` // their labels, by which containerd knows what is in use
}

type image struct {
	Name   string             `json:"name"`
	Target ocispec.Descriptor `json:"target"`
	Labels map[string]string  `json:"labels,omitempty"`
}

func list(ctx context.Context, names images.Store, blobs content.Store) (catalog, error) {
	c := catalog{Blobs: map[digest.Digest]map[string]string{}}
	records, err := names.List(ctx)
	if err != nil {
		return catalog{}, err
	}
	for _, r := range records {
		c.Images = append(c.Images, image{r.Name, r.Target, r.Labels})
	}
	if err := blobs.Walk(ctx, func(info content.Info) error { c.Blobs[info.Digest] = info.Labels; return nil }); err != nil {
		return catalog{}, err
	}
	return c, nil
}

// lastCatalog prefers meta.db itself, if that is readable.
func (d *Databases) lastCatalog(ctx context.Context, found damage) (catalog, error) {
	if wrong := found[d.meta()]; wrong == "" || wrong == lostLayers {
		if file, err := openReadOnly(d.meta()); err == nil {
			defer func() { _ = file.Close() }()
			db := metadata.NewDB(file, nil, nil)
			return list(ctx, metadata.NewImageStore(db), db.ContentStore())
		}
	}
	return readCatalog(d.Catalog)
}

func readCatalog(file string) (catalog, error) {
	data, err := os.ReadFile(file)
	if err == nil {
		err = catalogFormat.Check(file, data)
	}
	if err != nil {
		return catalog{}, err
	}
	var c catalog
	if err := json.Unmarshal(data, &c); err != nil {
		return catalog{}, fmt.Errorf("read %s: %w", file, err)
	}
	return c, nil
}

func (d *Databases) record(ctx context.Context, names images.Store, blobs content.Store) error {
	if err := catalogFormat.CheckFile(d.Catalog); err != nil {
		return err
	}
	c, err := list(ctx, names, blobs)
	if err != nil {
		return err
	}
	data, err := catalogFormat.Marshal(c)
	if err == nil {
		_, err = atomicfile.WriteIfChanged(d.Catalog, data, 0o600)
	}
	return err
}

// Recorder returns the component that keeps the catalog current, while containerd serves on socket.
func (d *Databases) Recorder(socket string) run.Component {
	return run.Func("image-catalog", func(ctx context.Context, ready func()) error {
		ready()
		ctx = namespaces.WithNamespace(ctx, namespace)
		for ok := true; ok; ok = retry.Sleep(ctx, recordAfter) {
			d.follow(ctx, socket)
		}
		return nil
	})
}

// follow returns when the connection ends. containerd's own component reports a daemon that is down.
func (d *Databases) follow(ctx context.Context, socket string) {
	client, err := containerd.New(socket)
	if err != nil {
		return
	}
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes, ended := client.Subscribe(ctx, `topic~="^/images/"`)
	for due, failed := time.After(recordAfter), false; ; {
		select {
		case <-ended:
			return
		case <-changes:
			if due == nil || failed {
				due = time.After(recordAfter)
			}
		case <-due:
			err := d.record(ctx, client.ImageService(), client.ContentStore())
			if err != nil && !failed && ctx.Err() == nil {
				d.Log.Warn("the catalog of images is not up to date", "err", err)
			}
			if due, failed = nil, err != nil; failed {
				due = time.After(retryAfter)
			}
		}
	}
}
