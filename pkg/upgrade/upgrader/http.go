package upgrader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// routes returns the handlers of this node's upgrade API, by http.ServeMux pattern.
func (u *Upgrader) routes() map[string]http.Handler {
	answer := func(serve func(w http.ResponseWriter, r *http.Request) (any, error)) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			result, err := serve(w, r)
			switch {
			case errors.Is(err, errLater):
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			case errors.Is(err, upgrade.ErrNotIt):
				http.Error(w, err.Error(), http.StatusUnprocessableEntity)
				return
			case err != nil:
				http.Error(w, err.Error(), http.StatusConflict)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(result) // a client that disconnected retries
		})
	}
	return map[string]http.Handler{
		"GET " + rolling.Path: answer(func(http.ResponseWriter, *http.Request) (any, error) { return u.status() }),
		"PUT " + rolling.Path: answer(func(w http.ResponseWriter, r *http.Request) (any, error) {
			until := time.Now().Add(uploadTimeout)
			control := http.NewResponseController(w)
			if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
				return nil, err
			}
			return u.stage(r.Context(), r.Body, r.URL.Query().Get("sum"))
		}),
		"POST " + rolling.Path: answer(func(_ http.ResponseWriter, r *http.Request) (any, error) {
			if err := u.begin(r.Context(), r.URL.Query().Get("sum"), r.URL.Query().Get("wish")); err != nil {
				return nil, err
			}
			return u.status()
		}),
		"PUT " + rolling.Path + rolling.DownloadsSuffix: answer(func(_ http.ResponseWriter, r *http.Request) (any, error) {
			return struct{}{}, u.Downloads().Put(r.URL.Query().Get("sum"), r.Body)
		}),
		"POST " + rolling.Path + rolling.DownloadsSuffix: answer(func(_ http.ResponseWriter, r *http.Request) (any, error) {
			return u.Downloads().Keep(r.URL.Query()["keep"])
		}),
	}
}

// ServeHTTP serves the upgrade API on the status socket, to root on this machine, and proxies requests for other
// servers.
func (u *Upgrader) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.mu.Lock()
	box := u.peers
	u.mu.Unlock()
	node := strings.TrimSuffix(r.URL.Path, rolling.DownloadsSuffix)
	route := rolling.Path + strings.TrimPrefix(r.URL.Path, node)
	var to string
	if n, err := fmt.Sscanf(node, rolling.Path+"/on/%64s", &to); n != 1 || err != nil || box == nil || to == box.Fingerprint() {
		r.URL.Path = route
		u.local.ServeHTTP(w, r)
		return
	}
	until := time.Now().Add(uploadTimeout)
	control := http.NewResponseController(w)
	if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	ctx, cancel := context.WithDeadline(r.Context(), until)
	defer cancel()
	client := box.Client()
	if r.Method != http.MethodGet { // the peer writes about 200 MB before it responds
		client = box.Transfers()
		defer client.CloseIdleConnections()
	}
	peer := &url.URL{Scheme: "https", Host: to, Path: route, RawQuery: r.URL.RawQuery}
	(&httputil.ReverseProxy{
		Transport: client.Transport,
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL, p.Out.Host = peer, to },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("the node does not answer: %v", err), http.StatusBadGateway)
		},
	}).ServeHTTP(w, r.WithContext(ctx))
}

// Offer lets the other servers of the site upgrade this one. servers lists those that make up the quorum.
func (u *Upgrader) Offer(network *peers.Network, box *formation.Box, servers func(context.Context) ([]status.Server, error)) {
	for pattern, handler := range u.routes() {
		network.Handle(pattern, peers.LANMembers, handler)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.peers, u.servers = box, servers
}

// checkPeers returns nil if all other servers are healthy and not upgrading. With two of three down the site loses
// quorum.
func (u *Upgrader) checkPeers(ctx context.Context) error {
	if u.servers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	servers, err := u.servers(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errLater, err)
	}
	for _, s := range servers {
		if s.Here {
			continue
		}
		peer, err := u.statusOn(ctx, s.Box)
		switch {
		case err != nil:
			return fmt.Errorf("%w: server %s does not answer; if it is gone for good, remove it with `atoll member remove %s`: %w", errLater, s.Name, s.Name, err)
		case peer.Busy || peer.State == upgrade.Trying:
			return fmt.Errorf("%w: server %s is being upgraded", errLater, s.Name)
		case !peer.Healthy:
			return fmt.Errorf("%w: server %s is not healthy; `atoll status` on it says why", errLater, s.Name)
		}
	}
	return nil
}

func (u *Upgrader) statusOn(ctx context.Context, fingerprint string) (s rolling.Status, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, formation.PathOn(fingerprint, rolling.Path), nil)
	if err != nil {
		return s, err
	}
	answer, err := u.peers.Client().Do(r)
	if err != nil {
		return s, err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case http.StatusOK:
	case http.StatusServiceUnavailable:
		return s, errors.New("it is starting")
	default:
		return s, errors.New(answer.Status)
	}
	return s, json.NewDecoder(io.LimitReader(answer.Body, 64<<10)).Decode(&s)
}
