package rolloutstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/draft"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindDefinitions   sites.Kind       = "release-definitions" // lives as long as the release's main rollout
	definitionsFormat versioned.Format = 1
)

// Definitions returns nil for a release that has none.
func (s *Store) Definitions(ctx context.Context, release string) (d *draft.Definitions, err error) {
	body, err := s.Sites.Object(ctx, kindDefinitions, release)
	if errors.Is(err, sites.ErrNotFound) {
		return nil, nil
	}
	if err == nil {
		err = definitionsFormat.Check("the record", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &d)
	}
	if err != nil {
		return nil, fmt.Errorf("read the definitions of %s: %w", release, err)
	}
	return d, nil
}

// WriteDefinitions stores the definitions of a release.
func (s *Store) WriteDefinitions(ctx context.Context, release string, d *draft.Definitions) error {
	err := s.Sites.ChangeObject(ctx, kindDefinitions, release, func([]byte) ([]byte, error) { return definitionsFormat.Marshal(d) })
	if err != nil {
		return fmt.Errorf("store the definitions of %s: %w", release, err)
	}
	return nil
}

// patch is a merge patch. With a resource version, it fails if the rollout has changed since it was read.
type patch[Spec any] struct {
	Metadata struct {
		ResourceVersion string            `json:"resourceVersion,omitempty"`
		Annotations     map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec Spec `json:"spec,omitzero"`
}

// strategy has no omitempty, so that the patch also clears fields.
type strategy struct {
	Waves    []api.Wave `json:"waves"`
	AtOnce   int        `json:"atOnce"`
	Canaries int        `json:"canaries"`
	Halt     struct {
		FailedPercent int `json:"failedPercent"`
		Failures      int `json:"failures"`
		MinSites      int `json:"minSites"`
	} `json:"halt"`
	ProgressDeadline *metav1.Duration `json:"progressDeadline"`
	Promote          *int             `json:"promote,omitempty"`
}

// WriteChange replaces a rollout's assignment.Change.
func (s *Store) WriteChange(ctx context.Context, name string, c *assignment.Change) error {
	var p patch[struct{}]
	p.Metadata.Annotations = map[string]string{assignment.AnnotationChange: c.Encode()}
	err := s.Objects.Patch(ctx, objects.Rollouts, name, p)
	if err != nil {
		return fmt.Errorf("give rollout %s its apps: %w", name, err)
	}
	return nil
}

// Lift ends a halt, unless a user has steered the rollout since it was read.
func (s *Store) Lift(ctx context.Context, r *assignment.Rollout) error {
	p := patch[hubapi.Steering]{Spec: hubapi.Steering{Hold: new(false), Reason: "the apps that failed have been replaced"}}
	p.Metadata.ResourceVersion = r.ResourceVersion
	err := s.Objects.Patch(ctx, objects.Rollouts, r.Name, p)
	if err != nil {
		return fmt.Errorf("end the halt of rollout %s: %w", r.Name, err)
	}
	return nil
}

// Amend carries out a release's amendment. New members get a row of their own, so that one write switches the waves and
// their sites together.
func (s *Store) Amend(ctx context.Context, release string, a draft.Amendment) error {
	r, halt := *a.Rollout, a.Spec.Halt
	p := patch[*strategy]{Spec: &strategy{Waves: a.Spec.Waves, AtOnce: a.Spec.AtOnce, Canaries: a.Spec.Canaries, ProgressDeadline: a.Spec.ProgressDeadline}}
	p.Spec.Halt.FailedPercent, p.Spec.Halt.Failures, p.Spec.Halt.MinSites = halt.FailedPercent, halt.Failures, halt.MinSites
	if a.Members != nil {
		r.Change = new(*r.Change)
		r.Change.Restarted, p.Spec.Promote = release, new(0)
		p.Metadata.Annotations = map[string]string{assignment.AnnotationChange: r.Change.Encode()}
		err := s.writeMembers(ctx, membersRow(&r), *a.Members)
		if err != nil {
			return err
		}
	}
	err := s.Objects.Patch(ctx, objects.Rollouts, r.Name, p)
	if err != nil {
		return fmt.Errorf("give rollout %s its new strategy: %w", r.Name, err)
	}
	if old := membersRow(a.Rollout); old != membersRow(&r) && old != r.Name {
		return s.deleteRow(ctx, sites.KindWaves, old)
	}
	return nil
}

func membersRow(r *assignment.Rollout) string {
	if r.Restarted() == "" {
		return r.Name
	}
	return r.Name + "@" + r.Restarted()
}
