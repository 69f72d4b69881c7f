package rolloutstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindFailures   sites.Kind       = "rollout-failures"
	failuresFormat versioned.Format = 1
)

// Failures is the stored row of a rollout's failures. Sites stop reporting a failure once they are assigned another
// release, as by an undo, so the hub has to keep it.
type Failures struct {
	Items []assignment.Failure `json:"items"`
	Full  bool                 `json:"full,omitempty"` // further failures were dropped
}

// Failures reads a rollout's failures.
func (s *Store) Failures(ctx context.Context, name string) (f Failures, err error) {
	body, err := s.Sites.Object(ctx, kindFailures, name)
	if errors.Is(err, sites.ErrNotFound) {
		return f, nil
	}
	if err == nil {
		err = failuresFormat.Check("the record", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &f)
	}
	if err != nil {
		return f, fmt.Errorf("read the failures of rollout %s: %w", name, err)
	}
	return f, nil
}

// WriteFailures replaces a rollout's failures.
func (s *Store) WriteFailures(ctx context.Context, name string, f Failures) error {
	err := s.Sites.ChangeObject(ctx, kindFailures, name, func(old []byte) ([]byte, error) {
		if err := failuresFormat.Check("the record", old); err != nil {
			return nil, err
		}
		return failuresFormat.Marshal(f)
	})
	if err != nil {
		return fmt.Errorf("store the failures of rollout %s: %w", name, err)
	}
	return nil
}
