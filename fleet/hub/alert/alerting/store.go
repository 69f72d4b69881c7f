package alerting

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindAlerts sites.Kind = "alerts" // one row, "state"
	kindOutbox sites.Kind = "outbox" // one row per Receiver, by UID

	format       versioned.Format = 1
	writeTimeout                  = 10 * time.Second
)

// row is one stored record. A failed write is repeated later and stops nothing: a hub whose disk is full must say so.
type row struct {
	sites *sites.Store
	kind  sites.Kind
	name  string
	log   *slog.Logger

	dirty   bool
	newer   bool // written by a newer version, and left alone
	failing bool
}

// load reads the record, and waits for the database if it must. It reports false if ctx ends first.
func load[T any](ctx context.Context, r *row, into *T) bool {
	body, err := r.sites.Object(ctx, r.kind, r.name)
	for err != nil && !errors.Is(err, sites.ErrNotFound) {
		if !retry.Sleep(ctx, minPause) {
			return false
		}
		body, err = r.sites.Object(ctx, r.kind, r.name)
	}
	if err != nil {
		return true
	}
	var decoded T
	if err = format.Check("the state of alerts", body); err == nil {
		err = json.Unmarshal(body, &decoded)
	}
	if r.newer = errors.Is(err, versioned.ErrNewer); err != nil {
		r.log.Error("stored alerts are not used, so firing ones are sent again", "kind", r.kind, "err", err)
		return true
	}
	*into = decoded
	return true
}

// save writes the record if it is dirty.
func (r *row) save(ctx context.Context, record any) {
	if !r.dirty || r.newer {
		return
	}
	body, err := format.Marshal(record)
	if err == nil {
		write, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		err = r.sites.ChangeObject(write, r.kind, r.name, func([]byte) ([]byte, error) { return body, nil })
	}
	if err != nil && !r.failing && ctx.Err() == nil {
		r.log.Warn("alerts are not stored, so a restart may repeat or omit messages", "kind", r.kind, "err", err)
	}
	r.dirty, r.failing = err != nil, err != nil
}

// prune deletes the outboxes of Receivers that are gone.
func (s *Service) prune(ctx context.Context, receivers []*api.Receiver) {
	bodies, err := s.cfg.Sites.Objects(ctx, kindOutbox)
	for _, body := range bodies {
		var owner struct{ Receiver types.UID }
		if json.Unmarshal(body, &owner) == nil && !slices.ContainsFunc(receivers, func(r *api.Receiver) bool { return r.UID == owner.Receiver }) {
			err = errors.Join(err, s.cfg.Sites.DeleteObject(ctx, kindOutbox, string(owner.Receiver)))
		}
	}
	if err != nil && ctx.Err() == nil {
		s.cfg.Log.Warn("the queues of deleted receivers stay until the next start", "err", err)
	}
}
