package store

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Stored is an image on this node, by whichever way it came.
type Stored struct {
	// Hold is the image's hold. If there is none, it has the key that a hold would get, and no blobs.
	Hold
	// Names are the image's other records, the tags first.
	Names []Name
	// Needed is set if the image is pinned, or a container was created from it.
	Needed bool
}

// String returns the name by which people know the image.
func (i Stored) String() string {
	if len(i.Names) > 0 && isTag(i.Names[0]) {
		return string(i.Names[0])
	}
	return string(i.Name)
}

func isID(n Name) bool  { return digest.Digest(n).Validate() == nil }
func isTag(n Name) bool { return !isID(n) && n.Digest() == "" }

// Inventory returns all images of the kubelet's namespace.
func (s *Store) Inventory(ctx context.Context) ([]Stored, error) {
	records, err := s.client.ImageService().List(inNamespace(ctx))
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	containers, err := s.runtime.ListContainers(ctx, &cri.ListContainersRequest{})
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	used := map[string]bool{}
	for _, c := range containers.GetContainers() {
		used[c.GetImageId()], used[c.GetImageRef()], used[c.GetImage().GetUserSpecifiedImage()] = true, true, true
	}
	// A hold comes first, so that its names find it. Otherwise the first name gives the key.
	rank := func(r images.Image) int {
		name := Name(r.Name)
		return slices.Index([]bool{strings.HasPrefix(r.Name, holdPrefix), isTag(name), !isID(name), true}, true)
	}
	slices.SortStableFunc(records, func(a, b images.Image) int { return rank(a) - rank(b) })

	var all []Stored
	byTarget := map[digest.Digest]int{}
	for _, r := range records {
		if strings.HasPrefix(r.Name, holdPrefix) {
			h := holdOf(r)
			if h.Arch == Arch {
				byTarget[h.Root], byTarget[r.Target.Digest] = len(all), len(all)
			}
			all = append(all, Stored{Hold: h, Needed: h.Pinned})
			continue
		}
		i, known := byTarget[r.Target.Digest]
		if !known {
			i = len(all)
			byTarget[r.Target.Digest] = i
			all = append(all, Stored{Hold: Hold{Key: Key{Name(r.Name).At(r.Target.Digest), Arch}, Root: r.Target.Digest}})
		}
		all[i].Names = append(all[i].Names, Name(r.Name))
		all[i].Needed = all[i].Needed || used[r.Name] || r.Labels[labelPinned] != ""
	}
	return all, nil
}

// Announce has the CRI read the image's names again. It skips an image whose documents are corrupt when containerd
// starts, and learns of records only through events.
func (s *Store) Announce(ctx context.Context, img Stored) error {
	for _, name := range img.Names {
		record := images.Image{Name: string(name), Labels: map[string]string{labelManaged: "managed"}}
		_, err := s.client.ImageService().Update(inNamespace(ctx), record, "labels."+labelManaged)
		if err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("record image %s: %w", name, err)
		}
	}
	return nil
}
