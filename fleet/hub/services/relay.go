// Package services relays TCP connections to the Services that sites export, for other sites and for the hub's users.
//
// The hub establishes who calls: a site by its channel, a user by credentials and grants. The exporting site decides
// whether that caller may connect, so the hub stores nothing about exports, and runs nothing while no connection is open.
package services

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/stream"
)

// recheckEvery is how long a user's connection may outlive the token or the grant.
const recheckEvery = 3 * time.Second

var errRevoked = errors.New("the right to this connection has ended")

// Config is what a Relay needs.
type Config struct {
	// Dial opens a stream to a site, on whichever replica holds its channel.
	Dial func(ctx context.Context, site, path string, header http.Header) (*stream.Conn, error)
	// LastHeard is zero for a site that is not connected to this replica.
	LastHeard func(site string) time.Time
	Site      func(name string) (*api.Site, bool)
	User      func(*http.Request) (user.Info, error)
	// StillValid checks the credentials of a request again, without a cache.
	StillValid func(context.Context, *http.Request) bool
	Rules      *access.Rules
	Audit      func(event, user string, facts ...any)
}

// Relay serves flow.Prefix.
type Relay struct {
	cfg    Config
	ledger *flow.Ledger
	open   *connections
}

// New starts nothing.
func New(cfg Config) *Relay {
	r := &Relay{cfg: cfg, ledger: flow.NewLedger(func(event string, caller flow.Caller, facts ...any) {
		if caller.Site != "" {
			cfg.Audit(event, "site:"+caller.Site, append(facts, "fromSite", caller.Site)...)
		} else {
			cfg.Audit(event, caller.User, facts...)
		}
	})}
	r.open = newConnections(r.isAlive)
	return r
}

// Run waits until ctx ends, and then cuts all connections and writes the audit summaries.
func (r *Relay) Run(ctx context.Context, ready func()) error {
	ready()
	<-ctx.Done()
	r.open.close()
	r.ledger.Flush()
	return nil
}

// Open returns the number of connections that this replica relays.
func (r *Relay) Open() int { return r.open.count() }

// ServeSite serves a stream that a site has opened on its channel.
func (r *Relay) ServeSite(w http.ResponseWriter, req *http.Request, site string) {
	target, err := flow.ParsePath(req.URL.Path)
	if err != nil {
		stream.Refuse(w, http.StatusBadRequest, err)
		return
	}
	r.relay(context.WithoutCancel(req.Context()), w, req, flow.Caller{Site: site}, target)
}

// ServeHTTP serves a user on the hub's public port.
func (r *Relay) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	req.Header.Del("Cookie") // a browser would send it for any page
	who, err := r.cfg.User(req)
	if err != nil {
		stream.Refuse(w, http.StatusUnauthorized, remedy.Wrap(errors.New("the hub does not know you"), "log in: atoll fleet login"))
		return
	}
	target, err := flow.ParsePath(req.URL.Path)
	if err != nil {
		stream.Refuse(w, http.StatusBadRequest, err)
		return
	}
	caller := flow.Caller{User: who.GetName()}
	if !r.operates(who, target.Site) {
		err := remedy.Wrap(fmt.Errorf("%s is not an operator of a site named %s", caller, target.Site),
			"check the name, or let an administrator make a grant: atoll fleet user grant %s --role operator --sites SELECTOR", caller.User)
		r.ledger.Refused(caller, target, "", err)
		stream.Refuse(w, http.StatusForbidden, err)
		return
	}
	ctx, cut := context.WithCancelCause(context.WithoutCancel(req.Context()))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cut(nil)
	credentials := &http.Request{Header: http.Header{"Authorization": req.Header.Values("Authorization")}, TLS: req.TLS}
	wg.Go(func() {
		for retry.Sleep(ctx, recheckEvery) {
			checkCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
			if !r.cfg.StillValid(checkCtx, credentials) || !r.operates(who, target.Site) {
				cut(errRevoked)
			}
			cancel()
		}
	})
	r.relay(ctx, w, req, caller, target)
}

// operates requires the role that kubectl port-forward needs.
func (r *Relay) operates(who user.Info, name string) bool {
	site, ok := r.cfg.Site(name)
	return ok && r.cfg.Rules.Allows(who, access.Operate, labels.Set(site.Labels))
}

func (r *Relay) relay(ctx context.Context, w http.ResponseWriter, req *http.Request, caller flow.Caller, target flow.Target) {
	session := rand.Text()[:16]
	ctx, cut := context.WithCancelCause(ctx)
	defer cut(nil)
	conn := &connection{sites: []string{target.Site}, cut: cut}
	if caller.Site != "" && caller.Site != target.Site {
		conn.sites = append(conn.sites, caller.Site)
	}
	if err := r.open.add(conn); err != nil {
		r.ledger.Refused(caller, target, session, err)
		stream.Refuse(w, http.StatusServiceUnavailable, err)
		return
	}
	defer r.open.remove(conn)
	service, status, err := r.dial(ctx, caller, target, session)
	if err != nil {
		r.ledger.Refused(caller, target, session, err)
		stream.Refuse(w, status, err)
		return
	}
	client, err := stream.Accept(w, req)
	if err != nil {
		service.Abort(err)
		return
	}
	r.ledger.Opened(caller, target, session)
	to, from := flow.Carry(ctx, client, service)
	r.ledger.Closed(caller, target, to, from)
}

// dial returns the status with which to refuse if it fails. The texts hold no times, because importing sites store them.
func (r *Relay) dial(ctx context.Context, caller flow.Caller, t flow.Target, session string) (*stream.Conn, int, error) {
	if _, ok := r.cfg.Site(t.Site); !ok {
		return nil, http.StatusBadGateway, remedy.Wrap(fmt.Errorf("there is no site %s", t.Site), "see `atoll fleet site list`")
	}
	ctx, cancel := context.WithTimeout(ctx, flow.HubTimeout)
	defer cancel()
	conn, err := r.cfg.Dial(ctx, t.Site, t.Path(), http.Header{flow.HeaderCaller: {caller.Header()}, flow.HeaderSession: {session}})
	var refused *stream.RefusedError
	switch {
	case err == nil:
		return conn, 0, nil
	case errors.Is(err, channel.ErrOffline):
		return nil, http.StatusBadGateway, remedy.Wrap(fmt.Errorf("site %s is not connected to the hub", t.Site), "see `atoll fleet why %s`", t.Site)
	case !errors.As(err, &refused):
		return nil, http.StatusGatewayTimeout, remedy.Wrap(fmt.Errorf("site %s does not answer", t.Site), "check that site's uplink")
	case refused.Status == http.StatusNotFound:
		return nil, http.StatusBadGateway, fmt.Errorf("site %s cannot export Services", t.Site)
	case refused.Status == http.StatusForbidden:
		return nil, http.StatusForbidden, err
	}
	return nil, http.StatusBadGateway, err
}

// isAlive probes a site unless it was heard of lately. A refusal is an answer.
func (r *Relay) isAlive(ctx context.Context, site string) bool {
	heard := r.cfg.LastHeard(site)
	if time.Since(heard) < flow.ProbeEvery {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, flow.ProbeTimeout)
	defer cancel()
	if conn, err := r.cfg.Dial(ctx, site, flow.Prefix, nil); err == nil {
		_ = conn.Close()
	}
	// A session that has ended has taken its connections along, so only silence matters here.
	return ctx.Err() == nil || r.cfg.LastHeard(site).After(heard)
}
