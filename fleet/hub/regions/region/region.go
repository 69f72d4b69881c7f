// Package region makes a hub a region of a parent: it follows the parent's releases and steering, reports its sites,
// and serves the requests that the parent relays. ../parent/DESIGN.md describes both ends.
//
// The package stores nothing but two annotations on rollouts. Without the parent, the hub works as any other does,
// except that it takes no pushes.
package region

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/regions/regionlink"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

// Settings are the flags of a region.
type Settings struct {
	ParentURL  string
	Token      regionlink.Token
	parentHost string
	role       access.Role
}

// ParseSettings returns nil for a hub without a parent. An empty role means admin.
func ParseSettings(parentURL, token, role string) (*Settings, error) {
	if parentURL == "" && token == "" && role == "" {
		return nil, nil
	}
	if parentURL == "" || token == "" {
		return nil, remedy.Wrap(errors.New("a region needs its parent's URL and a token"), "give both --parent and --parent-token-file")
	}
	s := &Settings{ParentURL: parentURL, role: access.Admin}
	var err error
	if s.parentHost, err = regionlink.CheckURL(parentURL); err != nil {
		return nil, err
	}
	if s.Token, err = regionlink.ParseToken(token); err != nil {
		return nil, err
	}
	if role != "" {
		var ok bool
		if s.role, ok = access.ParseRole(role); !ok && role != access.None.String() {
			return nil, remedy.Wrap(errors.New("--parent-role is not a role"), "use admin, operator, viewer or none")
		}
	}
	return s, nil
}

// Config is what a Region needs.
type Config struct {
	Settings
	HubID   string
	Hub     regionapi.Hub
	Keys    *secrets.Keyring
	Sites   *sites.Store
	Objects *objects.Client
	Catalog *catalog.Catalog
	Ledger  func() *assignment.Ledger
	// Rollouts returns the cached rollouts; ok is false until they have been read.
	Rollouts func() (all []*api.Rollout, ok bool)
	// Pull fetches a commit from the parent, checks it and releases it.
	Pull     func(ctx context.Context, parent http.RoundTripper, commit string) error
	Findings func(context.Context) ([]alert.Finding, error)
	SitePage func(ctx context.Context, name string) (*dashboard.SiteDetail, error)
	// Self returns the hub's own address, and a transport whose identity headers the hub trusts.
	Self func() (url string, rt http.RoundTripper, err error)
	Log  *slog.Logger
}

// Region is a hub's tie to its parent. Only the leader runs it.
type Region struct {
	cfg    Config
	link   *regionlink.Link
	order  atomic.Pointer[regionapi.Order] // nil until the parent has sent one in this term
	steers chan struct{}
	pulls  chan struct{}

	refusal atomic.Pointer[refusal]
	slow    slowFacts
}

// New starts nothing.
func New(cfg Config) (*Region, error) {
	cfg.Hub.Role = cfg.role.String()
	r := &Region{cfg: cfg, steers: make(chan struct{}, 1), pulls: make(chan struct{}, 1)}
	var err error
	r.link, err = regionlink.New(regionlink.Config{
		ParentURL: cfg.ParentURL, Token: cfg.Token, HubID: cfg.HubID, Source: r, Handler: http.HandlerFunc(r.serveParent), Log: cfg.Log,
	})
	return r, err
}

// Run follows the parent until ctx ends.
func (r *Region) Run(ctx context.Context, ready func()) error {
	r.order.Store(nil)
	if err := r.installRoles(ctx); err != nil {
		return err
	}
	ready()
	var wg sync.WaitGroup
	defer wg.Wait()
	// Separate loops, so that a hold does not wait for a commit that takes a minute to render.
	wg.Go(func() { r.keepSteering(ctx) })
	wg.Go(func() { r.keepPulling(ctx) })
	return r.link.Run(ctx)
}

// Obey implements regionlink.Source.
func (r *Region) Obey(order *regionapi.Order) {
	r.order.Store(order)
	loop.Wake(r.steers)
	loop.Wake(r.pulls)
}

// currentOrder returns nil while the region is cut off: its own users are then free to steer.
func (r *Region) currentOrder() *regionapi.Order {
	if !r.link.Current() {
		return nil
	}
	return r.order.Load()
}
