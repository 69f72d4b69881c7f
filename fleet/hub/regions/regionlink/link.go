// Package regionlink is a region's end of the connection to its parent: the token, the channel, and the answers to the
// parent's syncs. Regional hubs and simulated regions share it.
package regionlink

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

// retryEvery replaces the channel's backoff, which is made for thousands of sites and grows to minutes.
const retryEvery = 5 * time.Second

// Source supplies what a region reports. Its methods are called one at a time.
type Source interface {
	// Obey takes a new order. It must not block.
	Obey(*regionapi.Order)
	State(context.Context) (*regionapi.State, error)
	// Findings returns JSON, or nil if nothing is known yet.
	Findings(context.Context) []byte
	// Sites returns all sites, and a number that changes when one of them does. A changed site is a new object.
	Sites() ([]*api.Site, int64)
}

// Config is what a Link needs.
type Config struct {
	ParentURL string
	Token     Token
	// HubID distinguishes this hub from another that was given the same token. Replicas and restored copies share it.
	HubID  string
	Source Source
	// Handler serves the parent's requests other than syncs.
	Handler http.Handler
	Log     *slog.Logger
}

// Link is the connection to the parent, and an http.RoundTripper for requests to the parent.
type Link struct {
	cfg    Config
	client *channel.Client
	synced atomic.Int64 // UnixNano

	mu      sync.Mutex
	session *session
}

// CheckURL returns the host of a parent's URL.
func CheckURL(address string) (host string, err error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return "", remedy.Wrap(fmt.Errorf("%q is not the URL of a parent hub", address), "write it like https://hub.example")
	}
	return u.Host, nil
}

// New starts nothing.
func New(cfg Config) (*Link, error) {
	certificate, err := cfg.Token.certificate()
	if err != nil {
		return nil, fmt.Errorf("make the certificate of region %s: %w", cfg.Token.Region, err)
	}
	trust, err := proof.Trust(cfg.ParentURL, cfg.Token.roots, nil) // nil is the public CAs, for a load balancer
	if err != nil {
		return nil, err
	}
	l := &Link{cfg: cfg}
	l.client = channel.NewClient(channel.ClientConfig{
		URL: strings.TrimSuffix(cfg.ParentURL, "/"), Path: regionapi.PathChannel, Log: cfg.Log,
		Identity: func() (channel.Identity, error) { return channel.Identity{Certificate: certificate, TLS: trust}, nil },
		Hello:    func() wire.Hello { return wire.Hello{Site: cfg.Token.Region, Node: cfg.HubID} },
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == regionapi.PathSync {
				l.serveSync(w, r)
			} else {
				cfg.Handler.ServeHTTP(w, r)
			}
		}),
	})
	return l, nil
}

// Run keeps the connection open until ctx ends.
func (l *Link) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for range loop.Every(ctx, retryEvery) {
			switch status := l.client.Status(); {
			case !status.Online:
				l.client.Retry()
			case time.Since(status.Since) > regionapi.Silence && !l.Current():
				l.client.Hangup()
			}
		}
	})
	return l.client.Run(ctx, func() {})
}

// Current reports whether the parent is connected and has synced lately, so that its last order stands.
func (l *Link) Current() bool {
	return l.client.Status().Online && time.Since(time.Unix(0, l.synced.Load())) < regionapi.Silence
}

// Problem says why the link is not current, and perhaps what to do. Both are empty if it is.
func (l *Link) Problem() (cause, try string) {
	switch status := l.client.Status(); {
	case l.Current():
		return "", ""
	case status.Online:
		return "the parent has not asked for a report lately", ""
	default:
		// The channel is the one that sites use, and its refusals speak of a site.
		cause = strings.TrimPrefix(status.Error, channel.ErrRefused.Error()+": ")
		return cmp.Or(cause, "not connected yet"), status.Remedy
	}
}

// RoundTrip sends a request to the parent, whichever scheme and host it names.
func (l *Link) RoundTrip(r *http.Request) (*http.Response, error) {
	plain := r.Clone(r.Context())
	plain.URL.Scheme = "http" // the channel is encrypted already
	response, err := l.client.RoundTrip(plain)
	if err == nil {
		response.Request = r // or the caller would take the other scheme for a redirect
	}
	return response, err
}
