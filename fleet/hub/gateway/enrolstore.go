package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// enrolStore implements enrol.Store in the sites database.
type enrolStore struct{ rows *sites.Store }

var _ enrol.Store = enrolStore{}

func (e enrolStore) PutToken(ctx context.Context, t enrol.Token) error {
	return e.rows.ChangeObject(ctx, sites.KindToken, t.ID, func([]byte) ([]byte, error) { return json.Marshal(t) })
}

func (e enrolStore) ChangeToken(ctx context.Context, id string, change func(*enrol.Token) error) error {
	return e.rows.ChangeObject(ctx, sites.KindToken, id, func(old []byte) ([]byte, error) {
		if old == nil {
			return nil, fmt.Errorf("token %s: %w", id, enrol.ErrNotFound)
		}
		return update(old, enrol.Token{}, change)
	})
}

func (e enrolStore) DeleteToken(ctx context.Context, id string) error {
	return notFound(e.rows.DeleteObject(ctx, sites.KindToken, id), "token "+id)
}

func (e enrolStore) Tokens(ctx context.Context) ([]enrol.Token, error) {
	return readAll[enrol.Token](ctx, e.rows, sites.KindToken)
}

func (e enrolStore) Site(ctx context.Context, name string) (s enrol.Site, err error) {
	body, err := e.rows.Object(ctx, sites.KindSite, name)
	if err != nil {
		return s, notFound(err, "site "+name)
	}
	return s, json.Unmarshal(body, &s)
}

func (e enrolStore) ChangeSite(ctx context.Context, name string, change func(*enrol.Site) error) error {
	return e.rows.ChangeObject(ctx, sites.KindSite, name, func(old []byte) ([]byte, error) { return update(old, enrol.Site{Name: name}, change) })
}

func (e enrolStore) ChangeWaiting(ctx context.Context, id string, change func(*enrol.Waiting) error) error {
	return e.rows.ChangeObject(ctx, sites.KindWaiting, id, func(old []byte) ([]byte, error) { return update(old, enrol.Waiting{ID: id}, change) })
}

func (e enrolStore) DeleteWaiting(ctx context.Context, id string) error {
	if err := e.rows.DeleteObject(ctx, sites.KindWaiting, id); !errors.Is(err, sites.ErrNotFound) {
		return err
	}
	return nil
}

func (e enrolStore) Waiting(ctx context.Context) ([]enrol.Waiting, error) {
	return readAll[enrol.Waiting](ctx, e.rows, sites.KindWaiting)
}

func notFound(err error, what string) error {
	if errors.Is(err, sites.ErrNotFound) {
		return fmt.Errorf("%s: %w", what, enrol.ErrNotFound)
	}
	return err
}

// update decodes old over the default value fresh, applies change and encodes the result.
func update[T any](old []byte, fresh T, change func(*T) error) ([]byte, error) {
	if old != nil {
		if err := json.Unmarshal(old, &fresh); err != nil {
			return nil, err
		}
	}
	if err := change(&fresh); err != nil {
		return nil, err
	}
	return json.Marshal(fresh)
}

func readAll[T any](ctx context.Context, rows *sites.Store, kind sites.Kind) ([]T, error) {
	bodies, err := rows.Objects(ctx, kind)
	if err != nil {
		return nil, err
	}
	out := make([]T, 0, len(bodies))
	for _, body := range bodies {
		var one T
		if err := json.Unmarshal(body, &one); err != nil {
			return nil, fmt.Errorf("a %s is damaged: %w", kind, err)
		}
		out = append(out, one)
	}
	return out, nil
}
