// Package move is a hub's part in moving a site to or from another hub. The hubs never call each other: an administrator
// of both drives them, and the site carries the decision from one to the other. DESIGN.md has the steps.
package move

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"k8s.io/utils/keymutex"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/backup/recovery"
	"github.com/atollhq/atoll/fleet/hub/backup/sitebackups"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/sitemove"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Releases is what a move needs of the hub's releases; *release.Publisher is one.
type Releases interface {
	// CommitOf and ReleaseOf return "" for what the hub does not have.
	CommitOf(release string) string
	ReleaseOf(commit string) string
	// WouldAssign renders what a new site would get, and stores nothing. Errors: sites.ErrNotFound, without a release.
	WouldAssign(ctx context.Context, site *api.Site) ([]wire.App, map[wire.Digest][]byte, error)
	// AssignAsNew gives a site that now.
	AssignAsNew(ctx context.Context, site string) error
}

// Config is what a Service needs.
type Config struct {
	URL        string // that sites use
	Roots      []byte
	Sites      *sites.Store
	Enrol      *enrol.Service
	Identities enrol.Store
	SigningKey func() ed25519.PrivateKey
	Channel    *channel.Listener
	Backups    *sitebackups.Store
	Releases   Releases
	ReadBundle func(wire.Digest) ([]byte, error)
	// Deliverable returns why the hub cannot open an app's secrets or serve its images.
	Deliverable func(ctx context.Context, site string, a wire.App, b *wire.Bundle) error
	Audit       func(event, user string, facts ...any)
	Log         *slog.Logger
}

// Service keeps a hub's moves.
type Service struct {
	cfg   Config
	locks keymutex.KeyMutex // by site; the leader serves every request that writes
	wake  chan struct{}
}

// New returns a service.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, locks: keymutex.NewHashed(256), wake: make(chan struct{}, 1)}
}

func (s *Service) lock(site string) (unlock func()) {
	s.locks.LockKey(site)
	return func() { _ = s.locks.UnlockKey(site) } // it never fails
}

// Kinds of objects in the sites database, each named after a site. A finished departure becomes sites.KindMoved.
const (
	kindDeparture sites.Kind = "departure"
	kindArrival   sites.Kind = "arrival"

	format versioned.Format = 1
)

// read returns nil if there is no such object.
func read[T any](ctx context.Context, s *Service, kind sites.Kind, name string) (*T, error) {
	body, err := s.cfg.Sites.Object(ctx, kind, name)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	return decode[T](body)
}

func decode[T any](body []byte) (*T, error) {
	if err := format.Check("the record of a move", body); err != nil {
		return nil, err
	}
	v := new(T)
	return v, json.Unmarshal(body, v)
}

func (s *Service) write(ctx context.Context, kind sites.Kind, name string, v any) error {
	return s.cfg.Sites.ChangeObject(ctx, kind, name, func([]byte) ([]byte, error) { return format.Marshal(v) })
}

func (s *Service) remove(ctx context.Context, name string, kinds ...sites.Kind) error {
	for _, kind := range kinds {
		if err := ignoreMissing(s.cfg.Sites.DeleteObject(ctx, kind, name)); err != nil {
			return err
		}
	}
	return nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, sites.ErrNotFound) || errors.Is(err, enrol.ErrNotFound) {
		return nil
	}
	return err
}

func refuse(err error, advice string, args ...any) error {
	return route.Fail(http.StatusConflict, remedy.Wrap(err, advice, args...))
}

// known is what the hub stores under a site's name. Any of it may be missing.
type known struct {
	name      string
	row       *api.Site
	identity  enrol.Site
	departure *departure
	arrival   *arrival
}

func (k known) enrolled() bool { return k.row != nil && k.identity.Key != "" }
func (k known) expected() bool { return k.arrival != nil && !k.arrival.Arrived }

func (s *Service) load(ctx context.Context, name string) (k known, err error) {
	var rowErr, identityErr, departureErr error
	k.name = name
	k.row, rowErr = s.cfg.Sites.Get(ctx, name)
	k.identity, identityErr = s.cfg.Identities.Site(ctx, name)
	k.departure, departureErr = read[departure](ctx, s, kindDeparture, name)
	k.arrival, err = read[arrival](ctx, s, kindArrival, name)
	if err = errors.Join(err, ignoreMissing(rowErr), ignoreMissing(identityErr), departureErr); err != nil {
		return k, err
	}
	// A user may delete a site, or restore it on new nodes, in the middle of a move.
	if k.departure != nil && !k.departure.Taken && k.departure.Key != k.identity.Key {
		k.departure = nil
	}
	if k.arrival != nil && (k.row == nil || k.row.UID != k.arrival.UID) {
		k.arrival = nil
	}
	if k.arrival != nil {
		k.arrival.Arrived = k.row.Status.LastSeen != nil
	}
	return k, nil
}

func (s *Service) state(ctx context.Context, k known) (st hubapi.MoveState, err error) {
	st = hubapi.MoveState{Hub: s.cfg.URL, Roots: s.cfg.Roots, NextEpoch: time.Now().Unix()}
	if k.arrival != nil {
		st.Arrival, st.NextEpoch = &k.arrival.Arrival, max(st.NextEpoch, k.arrival.Epoch+1)
	}
	if k.departure != nil {
		st.Departure = &k.departure.Departure
	}
	if st.Backups, st.Repositories, err = s.cfg.Backups.Fingerprint(ctx, k.name); err != nil || !k.enrolled() {
		return st, err
	}
	if err := obstacle(k); err != nil {
		st.Obstacle = &wire.Problem{Detail: err.Error(), Remedy: remedy.Of(err)}
	}
	st.Site = &hubapi.MovingSite{Object: *k.row, Identity: k.identity, PinCommit: s.cfg.Releases.CommitOf(k.row.Spec.Pin)}
	if st.Site.Tickets, err = recovery.ExportTickets(ctx, s.cfg.Sites, k.name); err != nil {
		return st, err
	}
	st.Site.Apps, err = s.assignedApps(ctx, k.name)
	return st, ignoreMissing(err)
}

// assignedApps describes a site's desired state. Errors: sites.ErrNotFound, if nothing is assigned.
func (s *Service) assignedApps(ctx context.Context, name string) ([]sitemove.App, error) {
	state, err := s.cfg.Sites.State(ctx, name)
	if err != nil {
		return nil, err
	}
	desired, err := state.Desired(ctx)
	if err != nil {
		return nil, err
	}
	apps, err := sitemove.Describe(desired.Apps, state.Apps(), s.cfg.ReadBundle)
	if err != nil {
		return nil, fmt.Errorf("describe the apps of %s: %w", name, err)
	}
	return apps, nil
}
