// Package rolloutstore reads and writes rollouts. A rollout is a Rollout object in the API and a membership row in the
// sites database.
package rolloutstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/kinds"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/versioned"
)

const membershipFormat versioned.Format = 1

// Store is safe for concurrent use.
type Store struct {
	Objects       *objects.Client
	Sites         *sites.Store
	ReleaseExists func(name string) bool
	// Versions is objects.Versions for rollouts. If it is nil, every List reads all objects.
	Versions func(context.Context) (map[string]string, error)

	last atomic.Pointer[snapshot]
}

// List returns the hub's rollouts as assignment.Arrange orders them, without their members.
func (s *Store) List(ctx context.Context) ([]*assignment.Rollout, error) {
	list, err := s.currentObjects(ctx)
	if err != nil {
		return nil, err
	}
	var rollouts []*assignment.Rollout
	for _, o := range list {
		if err := assignment.CheckFormat(o); err != nil {
			return nil, err
		}
		if r := assignment.FromObject(o, s.ReleaseExists); r != nil {
			rollouts = append(rollouts, r)
		}
	}
	return assignment.Arrange(rollouts), nil
}

// Get returns one rollout without its members, or nil if the hub has created none of that name.
func (s *Store) Get(ctx context.Context, name string) (*assignment.Rollout, error) {
	o, err := kinds.Get[api.Rollout](ctx, s.Objects, name)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look at rollout %s: %w", name, err)
	}
	return assignment.FromObject(o, s.ReleaseExists), nil
}

// LoadMembers adds the membership row to a rollout. Without a row, the rollout has no members.
func (s *Store) LoadMembers(ctx context.Context, r *assignment.Rollout) error {
	m, err := s.members(ctx, r)
	// The row of a restarted rollout is missing only if another restart has just replaced it, and that is an error.
	if errors.Is(err, sites.ErrNotFound) && r.Restarted() == "" {
		r.Wave = map[string]int{}
		return nil
	}
	if err == nil {
		r.SetMembers(m)
	}
	return err
}

func (s *Store) members(ctx context.Context, r *assignment.Rollout) (m assignment.Membership, err error) {
	body, err := s.Sites.Object(ctx, sites.KindWaves, membersRow(r))
	if err == nil {
		err = membershipFormat.Check("the record", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	if err != nil {
		return m, fmt.Errorf("read the waves of rollout %s: %w", r.Name, err)
	}
	return m, nil
}

func (s *Store) writeMembers(ctx context.Context, row string, m assignment.Membership) error {
	body, err := membershipFormat.Marshal(m)
	if err != nil {
		return err
	}
	err = s.Sites.ChangeObject(ctx, sites.KindWaves, row, func(old []byte) ([]byte, error) {
		return body, membershipFormat.Check("the record", old)
	})
	if err != nil {
		return fmt.Errorf("keep the waves of %s: %w", row, err)
	}
	return nil
}

// Create stores a new rollout, the row first, so that the object never exists without it. It can be repeated after a
// crash.
func (s *Store) Create(ctx context.Context, object *api.Rollout, m assignment.Membership) error {
	err := s.writeMembers(ctx, object.Name, m)
	if err != nil {
		return err
	}
	if err := s.Objects.Create(ctx, objects.Rollouts, object); err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("make rollout %s: %w", object.Name, err)
	}
	return nil
}

// Hold sets spec.hold, the field that a user clears to resume.
func (s *Store) Hold(ctx context.Context, name, reason string) error {
	patch := hubapi.RolloutPatch{Spec: hubapi.Steering{Hold: new(true), Reason: prose.Truncate(reason, 1000)}}
	if err := s.Objects.Patch(ctx, objects.Rollouts, name, patch); err != nil {
		return fmt.Errorf("hold rollout %s, which has failed: %w", name, err)
	}
	return nil
}

// WriteStatus updates a rollout's status. A deleted rollout is not an error.
func (s *Store) WriteStatus(ctx context.Context, name string, status api.RolloutStatus) error {
	clearing := struct { // in a merge patch, only null removes a field
		api.RolloutStatus
		FailedApps []string `json:"failedApps"`
		UndoNote   *string  `json:"undoNote"`
	}{RolloutStatus: status, FailedApps: status.FailedApps}
	if status.UndoNote != "" {
		clearing.UndoNote = &status.UndoNote
	}
	if err := s.Objects.PatchStatus(ctx, objects.Rollouts, name, clearing); err != nil {
		return fmt.Errorf("write the status of rollout %s: %w", name, err)
	}
	return nil
}

// Delete removes a rollout.
func (s *Store) Delete(ctx context.Context, r *assignment.Rollout) error {
	err := errors.Join(s.deleteRow(ctx, kindFailures, r.Name), s.deleteRow(ctx, kindDefinitions, r.Name), s.deleteRow(ctx, sites.KindWaves, r.Name))
	if err == nil {
		err = s.Objects.Resource(objects.Rollouts).Delete(ctx, r.Name, metav1.DeleteOptions{})
	}
	if err != nil || r.Restarted() == "" {
		return err
	}
	return s.deleteRow(ctx, sites.KindWaves, membersRow(r))
}

func (s *Store) deleteRow(ctx context.Context, kind sites.Kind, name string) error {
	err := s.Sites.DeleteObject(ctx, kind, name)
	if errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	return err
}
