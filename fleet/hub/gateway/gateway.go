// Package gateway is the hub's end of the sites' connections.
//
// It enrols sites, answers their requests for desired state and bundles, stores their reports, notifies them of new
// desired state, and carries users' requests to their API servers. It decides nothing about releases: it serves what
// the sites store holds, on every replica.
package gateway

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/sessions"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/parcel"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/fleet/secrets"
)

const (
	// reconnectPerSecond paces the sites that return after a hub restart: a third of what one core can handshake.
	reconnectPerSecond = 300
	// DrainTimeout bounds Drain.
	DrainTimeout  = 5 * time.Second
	lastSeenEvery = 15 * time.Minute
)

// Events tell the rest of the hub about sites. They must not block.
type Events struct {
	Reported      func(site string)     // this replica stored a report
	Changed       func()                // a site's row changed, on any replica
	InputsChanged func(sites ...string) // what is rendered for these sites may differ; no name means every site
	Deleted       func()
}

// Config is what a Gateway needs.
type Config struct {
	HubID, HubURL string
	Sites         *sites.Store
	Blobs         *content.Store
	Binary        func(sha256 string) (path string, ok bool)
	Images        func(w http.ResponseWriter, r *http.Request, site string) // serves the paths below wire.PathBlobs+"images/"
	Backups       func(w http.ResponseWriter, r *http.Request, site string) // serves the paths below wire.PathBackups
	Recovery      func(w http.ResponseWriter, r *http.Request, site string) // serves the paths below wire.PathRecovery
	Telemetry     func(w http.ResponseWriter, r *http.Request, site string) // serves wire.PathTelemetry
	Streams       func(w http.ResponseWriter, r *http.Request, site string) // serves the paths below wire.PathStreams
	Intermediate  func(w http.ResponseWriter, r *http.Request, site string) // serves appcert.Path
	Replica       ReplicaFunc
	SigningKeys   *content.Keys
	SecretKeys    *secrets.Keyring
	RegionKeys    func(ctx context.Context, team string) (map[string]string, error) // for secrets; may be nil
	Team          func(ctx context.Context, name string) (*api.Team, error)
	Attribute     func(ctx context.Context, site string, h *wire.History) error // see sitehistory.Service.Attribute
	SiteCADir     string
	Roots         []byte // the CAs that sites trust for the hub, in PEM
	KeyChange     enrol.KeyChange
	DiskKeys      []ed25519.PrivateKey // see diskIdentity; empty unless the hub is replacing its keys
	Gate          *auth.Gate
	StillValid    func(context.Context, *http.Request) bool // see auth.Tokens.StillValid
	Audit         auth.Recorder
	Events        Events
	Log           *slog.Logger
}

// Gateway serves sites.
type Gateway struct {
	cfg        Config
	enrol      *enrol.Service
	nonces     *proof.Nonces
	channel    *channel.Listener
	reach      *reach.Hub
	sessions   *sessions.Service
	rescues    *rescues
	notifier   *notifier
	vault      *vault
	upgrades   *lru.Cache // skew.Upgrade by digest
	patcher    *content.Patcher
	blobs      http.Handler
	batches    http.Handler
	workspaces chan *workspace
	fetches    *semaphore.Weighted // see composeDesired
	reports    atomic.Int64
}

// New opens or creates the site CA.
func New(cfg Config) (*Gateway, error) {
	ca, err := enrol.OpenAuthority(cfg.SiteCADir)
	if err != nil {
		return nil, err
	}
	// All replicas derive the same seed and so accept one another's nonces. Each may accept a nonce once within its few
	// minutes, which is harmless: both answers go to the key that signed it.
	seed := sha256.Sum256(append([]byte("atoll nonces 1\n"), cfg.SigningKeys.Current().Seed()...))
	nonces := proof.NewNonces(seed[:])
	g := &Gateway{
		cfg: cfg, nonces: nonces, workspaces: newWorkspaces(), vault: newVault(cfg.SecretKeys, cfg.Blobs.Read),
		patcher: content.NewPatcher(cfg.Blobs), blobs: content.Handler(cfg.Blobs), upgrades: lru.New(maxCachedBundles),
	}
	g.fetches = semaphore.NewWeighted(int64(cap(g.workspaces) * 3 / 4))
	g.batches = parcel.Handler(g.blobs)
	g.enrol = enrol.NewService(enrol.Config{
		Store: enrolStore{cfg.Sites}, Authority: ca, Keys: cfg.SigningKeys.Public, Roots: cfg.Roots, Nonces: nonces,
		Enrolled: g.enrolled, Revoked: func(site, reason string) { g.channel.Close(site, reason) }, Log: cfg.Log,
		SigningKey: cfg.SigningKeys.Current, CheckedIn: g.checkedIn, Refused: g.refused, KeyChange: cfg.KeyChange,
	})
	g.channel = channel.NewListener(channel.ListenerConfig{
		Authenticate: g.enrol.AuthenticateAgent, Handler: g.sessionHandler, Changed: g.sessionChanged, Nonces: nonces, Log: cfg.Log,
	})
	g.notifier = newNotifier(cfg, g.channel)
	g.reach = g.newReach()
	g.rescues = newRescues(cfg, g.enrol, nonces)
	g.sessions = g.newSessions()
	return g, nil
}

// Channel holds the sessions of the sites that are connected to this replica.
func (g *Gateway) Channel() *channel.Listener { return g.channel }

// Reach proxies users' requests to the API servers of connected sites.
func (g *Gateway) Reach() *reach.Hub { return g.reach }

// Reports returns how many reports this process has stored.
func (g *Gateway) Reports() int64 { return g.reports.Load() }

// Notify keeps connected sites informed of their desired state until ctx ends.
func (g *Gateway) Notify(ctx context.Context, ready func()) error { return g.notifier.run(ctx, ready) }

// RecordLastSeen periodically stores when each connected site was last heard from, in one batch.
func (g *Gateway) RecordLastSeen(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(lastSeenEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		heard := map[string]time.Time{}
		for _, s := range g.channel.Sessions() {
			if time.Since(s.LastHeard) < lastSeenEvery {
				heard[s.Site] = s.LastHeard
			}
		}
		if err := g.cfg.Sites.SeenAt(ctx, heard); err != nil && ctx.Err() == nil {
			g.cfg.Log.Warn("when sites were last seen is not noted", "err", err)
		}
	}
}

// Drain ends all sessions and tells the sites over what period to reconnect.
func (g *Gateway) Drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, DrainTimeout)
	defer cancel()
	g.reach.Drain()
	g.sessions.Stop()
	g.rescues.listener.Drain(ctx, 2*time.Second)
	g.channel.Drain(ctx, 2*time.Second+time.Duration(g.channel.Connected()/reconnectPerSecond)*time.Second)
}

// Close ends the remaining sessions at once.
func (g *Gateway) Close() {
	g.reach.Drain()
	g.sessions.Stop()
	g.rescues.listener.Stop()
	g.channel.Stop()
}
