package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// holdPrefix makes a name that is no valid reference, so that no pod can use it and no pod status shows it.
	holdPrefix = "atoll-hold1:"

	labelManaged = "io.cri-containerd.image"
	labelPinned  = "io.cri-containerd.pinned"
	labelBlob    = "containerd.io/gc.ref.content." // + a suffix; keeps the blob that the value names
	// labelRoot, on a hold or a rewritten manifest, is the digest under which the registry knows the image.
	labelRoot = labelBlob + "atoll-root"
)

// Key identifies a hold.
type Key struct {
	Name Name   `json:"name"`
	Arch string `json:"arch"`
}

func (k Key) record() string { return holdPrefix + k.Arch + ":" + string(k.Name) }

// Hold is an image that the site has placed on this node.
type Hold struct {
	Key
	Root   digest.Digest
	Pinned bool
	Blobs  []digest.Digest

	record images.Image
}

func holdOf(record images.Image) Hold {
	arch, name, _ := strings.Cut(strings.TrimPrefix(record.Name, holdPrefix), ":")
	h := Hold{
		Key: Key{Name(name), arch}, Root: digest.Digest(record.Labels[labelRoot]), Pinned: record.Labels[labelPinned] != "",
		record: record,
	}
	for label, value := range record.Labels {
		if strings.HasPrefix(label, labelBlob) && label != labelRoot {
			h.Blobs = append(h.Blobs, digest.Digest(value))
		}
	}
	return h
}

// Holds returns all holds, the newest first.
func (s *Store) Holds(ctx context.Context) ([]Hold, error) {
	records, err := s.client.ImageService().List(inNamespace(ctx), fmt.Sprintf("name~=%q", "^"+holdPrefix))
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	slices.SortFunc(records, func(a, b images.Image) int { return b.CreatedAt.Compare(a.CreatedAt) })
	holds := make([]Hold, len(records))
	for i, r := range records {
		holds[i] = holdOf(r)
	}
	return holds, nil
}

// HoldOf returns one hold, or ErrMissing.
func (s *Store) HoldOf(ctx context.Context, k Key) (Hold, error) {
	record, err := s.client.ImageService().Get(inNamespace(ctx), k.record())
	if errdefs.IsNotFound(err) {
		return Hold{}, ErrMissing
	}
	return holdOf(record), err
}

// Hold records that the node has img, and ends the Draft of k. A hold that is pinned stays pinned. A layer may be
// missing if its snapshot exists.
func (s *Store) Hold(ctx context.Context, k Key, img Image, pin bool) (Hold, error) {
	ctx = inNamespace(ctx)
	leased, done, err := s.scratch(ctx)
	if err != nil {
		return Hold{}, err
	}
	defer done()
	target, blobs, err := s.localManifest(leased, img)
	if err != nil {
		return Hold{}, err
	}
	record := images.Image{Name: k.record(), Target: target, Labels: map[string]string{labelManaged: "managed"}}
	if old, err := s.HoldOf(ctx, k); pin || (err == nil && old.Pinned) {
		record.Labels[labelPinned] = "pinned"
	}
	// The hold lists every blob itself, so that dropping a corrupt manifest does not release the layers.
	record.Labels[labelRoot] = img.Root().String()
	for i, d := range blobs {
		record.Labels[labelBlob+strconv.Itoa(i)] = d.String()
	}
	if err := s.put(ctx, record); err != nil {
		return Hold{}, err
	}
	s.dropLease(ctx, draftID(k))
	return holdOf(record), nil
}

// localManifest returns a manifest that lists the layers as the node has them, and all blobs of the image. That is the
// original, unless a layer came as a delta or from another image. containerd identifies an image by its configuration,
// which does not change, and checks each layer against the diffID there.
func (s *Store) localManifest(ctx context.Context, img Image) (ocispec.Descriptor, []digest.Digest, error) {
	target := img.Manifest()
	data, err := s.document(ctx, target.Digest)
	var manifest ocispec.Manifest
	if err == nil {
		err = json.Unmarshal(data, &manifest)
	}
	if err != nil {
		return target, nil, err
	}
	children := map[string]string{labelBlob + "config": img.Config.Digest.String()}
	blobs, rewritten := []digest.Digest{img.Config.Digest}, false
	for i, l := range img.Layers {
		b, err := s.Encoding(ctx, l)
		if err != nil && !errors.Is(err, ErrMissing) {
			return target, nil, err
		}
		if err == nil && b.Digest != l.Digest {
			// With this media type containerd detects the compression.
			manifest.Layers[i] = ocispec.Descriptor{MediaType: images.MediaTypeDockerSchema2Layer, Digest: b.Digest, Size: b.Size}
			rewritten = true
		}
		blobs = append(blobs, manifest.Layers[i].Digest)
		children[labelBlob+"l."+strconv.Itoa(i)] = manifest.Layers[i].Digest.String()
	}
	for i, d := range img.Path {
		blobs = append(blobs, d.Digest)
		if i > 0 {
			if err := s.label(ctx, img.Path[i-1].Digest, map[string]string{labelBlob + d.Digest.Encoded(): d.Digest.String()}); err != nil {
				return target, nil, err
			}
		}
	}
	if rewritten {
		manifest.Annotations = map[string]string{"dev.atoll.root": img.Root().String()} // one manifest for each root
		if data, err = json.Marshal(manifest); err != nil {
			return target, nil, err
		}
		target.Digest, target.Size = digest.FromBytes(data), int64(len(data))
		if err := s.writeDocument(ctx, target, data); err != nil {
			return target, nil, err
		}
		children[labelRoot] = img.Root().String()
		blobs = append(blobs, target.Digest)
	}
	return target, blobs, s.label(ctx, target.Digest, children)
}

func (s *Store) label(ctx context.Context, d digest.Digest, labels map[string]string) error {
	var paths []string
	for key := range labels {
		paths = append(paths, "labels."+key)
	}
	_, err := s.client.ContentStore().Update(ctx, content.Info{Digest: d, Labels: labels}, paths...)
	return err
}

// put creates a record, or changes the given fields of the existing one: all of them if none is given.
func (s *Store) put(ctx context.Context, record images.Image, fields ...string) error {
	_, err := s.client.ImageService().Create(ctx, record)
	if errdefs.IsAlreadyExists(err) {
		_, err = s.client.ImageService().Update(ctx, record, fields...)
	}
	if err != nil {
		return fmt.Errorf("record image %s: %w", record.Name, err)
	}
	return nil
}

// Unpacked reports whether the snapshot of a layer exists.
func (s *Store) Unpacked(ctx context.Context, l Layer) bool {
	_, err := s.client.SnapshotService(s.cfg.Snapshotter).Stat(inNamespace(ctx), l.ChainID.String())
	return err == nil
}

// Unpack creates the snapshots of a hold, and syncs them. After a failure nothing of them is left.
func (s *Store) Unpack(ctx context.Context, h Hold) error {
	// The lease has a fixed name, so that the next attempt removes what a power cut has left.
	id := "unpack-" + draftID(h.Key)
	ctx = inNamespace(ctx)
	s.dropLease(ctx, id)
	if _, err := s.client.LeasesService().Create(ctx, leases.WithID(id), leases.WithExpiration(24*time.Hour)); err != nil {
		return fmt.Errorf("create a lease in containerd: %w", err)
	}
	stopSyncing := s.keepSyncing(ctx)
	defer stopSyncing()
	err := containerd.NewImage(s.client, h.record).Unpack(leases.WithLease(ctx, id), s.cfg.Snapshotter)
	if err != nil {
		s.dropLease(ctx, id, leases.SynchronousDelete)
		return fmt.Errorf("unpack: %w", err)
	}
	s.dropLease(ctx, id)
	return nil
}

// Publish makes an unpacked hold known to the kubelet under names, and under the image's ID and digest.
func (s *Store) Publish(ctx context.Context, h Hold, img Image, names ...Name) error {
	ctx = inNamespace(ctx)
	target := h.record.Target
	if target.Digest == img.Manifest().Digest {
		target = img.Path[0] // as a pull would have it
	}
	id := img.Config.Digest.String()
	names = append([]Name{Name(id), h.Name.At(img.Root())}, names...)
	for _, name := range names {
		// Other labels stay: the loader of archives pins by them.
		record := images.Image{Name: string(name), Target: target, Labels: map[string]string{labelManaged: "managed"}}
		if err := s.put(ctx, record, "target", "labels."+labelManaged); err != nil {
			return err
		}
	}
	// The CRI learns of records through events.
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, name := range names {
		for s.status(ctx, name).GetId() != id {
			if !retry.Sleep(ctx, 20*time.Millisecond) {
				return fmt.Errorf("wait until containerd lists image %s: %w", name, ctx.Err())
			}
		}
	}
	return nil
}

// status returns nil if the kubelet would not find name.
func (s *Store) status(ctx context.Context, name Name) *cri.Image {
	resp, _ := s.images.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: string(name)}})
	return resp.GetImage()
}

// Known is what a name stands for on a node.
type Known struct {
	Root digest.Digest `json:"root"`
	// Pinned images were staged or preloaded. The others were pulled for a pod.
	Pinned bool `json:"pinned"`
	// ID is the image's ID, if the kubelet finds the image under the name.
	ID string `json:"-"`
}

// Lookup returns what a name stands for, or ErrMissing.
func (s *Store) Lookup(ctx context.Context, name Name) (Known, error) {
	ctx = inNamespace(ctx)
	record, err := s.client.ImageService().Get(ctx, string(name))
	if errdefs.IsNotFound(err) {
		h, err := s.HoldOf(ctx, Key{name, Arch})
		if err == nil && !h.Pinned { // a copy that no pod was allowed to use
			err = ErrMissing
		}
		return Known{Root: h.Root, Pinned: true}, err
	} else if err != nil {
		return Known{}, err
	}
	status := s.status(ctx, name)
	known := Known{Root: record.Target.Digest, Pinned: status.GetPinned(), ID: status.GetId()}
	if info, err := s.client.ContentStore().Info(ctx, record.Target.Digest); err == nil && info.Labels[labelRoot] != "" {
		known.Root = digest.Digest(info.Labels[labelRoot])
	} else if h, holdErr := s.HoldOf(ctx, Key{name, Arch}); err != nil && holdErr == nil && h.record.Target.Digest == known.Root {
		known.Root = h.Root // the rewritten manifest was corrupt, and took its label along
	}
	return known, nil
}

// Release unpins the holds that are not in keep, and abandons their drafts. The images stay until the disk needs room.
func (s *Store) Release(ctx context.Context, keep []Key) error {
	ctx = inNamespace(ctx)
	holds, err := s.Holds(ctx)
	if err != nil {
		return err
	}
	for _, h := range holds {
		if h.Pinned && !slices.Contains(keep, h.Key) {
			delete(h.record.Labels, labelPinned)
			if _, err := s.client.ImageService().Update(ctx, h.record, "labels"); err != nil && !errdefs.IsNotFound(err) {
				return fmt.Errorf("unpin %s: %w", h.Name, err)
			}
		}
	}
	drafts, err := s.client.LeasesService().List(ctx, fmt.Sprintf("labels.%q", labelDraft))
	if err != nil {
		return fmt.Errorf("list leases: %w", err)
	}
	for _, d := range drafts {
		if !slices.ContainsFunc(keep, func(k Key) bool { return draftID(k) == d.ID }) {
			s.dropLease(ctx, d.ID)
		}
	}
	return nil
}
