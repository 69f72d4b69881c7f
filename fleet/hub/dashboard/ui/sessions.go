package ui

import (
	"context"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

const kindSession sites.Kind = "session"

// sessionStore keeps dashboard sessions in the sites database, so that all replicas share them.
type sessionStore struct{ store *sites.Store }

func (s sessionStore) Get(ctx context.Context, name string) ([]byte, error) {
	body, err := s.store.Object(ctx, kindSession, name)
	return body, dashboardError(err)
}

func (s sessionStore) Put(ctx context.Context, name string, body []byte) error {
	return s.store.ChangeObject(ctx, kindSession, name, func([]byte) ([]byte, error) { return body, nil })
}

func (s sessionStore) Delete(ctx context.Context, name string) error {
	return dashboardError(s.store.DeleteObject(ctx, kindSession, name))
}

func (s sessionStore) All(ctx context.Context) ([][]byte, error) {
	return s.store.Objects(ctx, kindSession)
}
