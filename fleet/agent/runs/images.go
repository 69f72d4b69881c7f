package runs

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/internal/prose"
)

// setName is no valid name of an app.
const setName = "(run)"

// Images implements runsite.Images.
type Images struct {
	Stager  staging.Stager // may be nil
	Changed func()         // the result of With differs

	mu   sync.Mutex
	sets []staging.Set
}

// Want implements runsite.Images.
func (m *Images) Want(work map[string]*runapi.Work) {
	var sets []staging.Set
	for _, id := range slices.Sorted(maps.Keys(work)) {
		spec := &work[id].Template.Spec
		nodes := &corev1.PodSpec{NodeName: spec.NodeName, NodeSelector: spec.NodeSelector, Affinity: spec.Affinity, Tolerations: spec.Tolerations}
		// Paused: a run can wait for the main link.
		set := staging.Set{App: setName, Bundle: id, Role: staging.Staging, Paused: true}
		for _, image := range work[id].Images {
			// Without the tag, or a run could change what that tag means for the site's other pods.
			if named, err := reference.ParseNormalizedNamed(image.Reference); err == nil {
				image.Reference = named.Name() + "@" + string(image.Digest)
			}
			set.Images = append(set.Images, staging.Image{Reference: image.Reference, Digest: string(image.Digest), Pod: nodes})
		}
		if len(set.Images) > 0 {
			sets = append(sets, set)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !reflect.DeepEqual(sets, m.sets) {
		m.sets = sets
		m.Changed()
	}
}

// With adds the runs' images to those of others.
func (m *Images) With(others func(context.Context) ([]staging.Set, error)) func(context.Context) ([]staging.Set, error) {
	return func(ctx context.Context) ([]staging.Set, error) {
		sets, err := others(ctx)
		m.mu.Lock()
		defer m.mu.Unlock()
		return slices.Concat(sets, m.sets), err
	}
}

// Missing implements runsite.Images.
func (m *Images) Missing(id string) (string, error) {
	if m.Stager == nil {
		return "", nil
	}
	switch p := m.Stager.Progress(setName, id); {
	case p.Complete:
		return "", nil
	case p.Problem != nil && p.Permanent:
		return "", p.Problem
	case p.Problem != nil:
		return "fetching images: " + p.Problem.Error(), nil
	case p.Paused:
		return "the images wait for the site's main link", nil
	case p.TotalBytes > 0: // without the bytes that are done, each change of which would cross the uplink
		return fmt.Sprintf("fetching %s of images", prose.Bytes(p.TotalBytes)), nil
	}
	return "fetching images", nil
}
