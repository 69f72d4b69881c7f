package gateway

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/stream"
)

// ReplicaFunc returns the URL of another replica and a transport to it. The URL is empty if there is no such replica.
type ReplicaFunc func(ctx context.Context, id string) (url string, rt http.RoundTripper, err error)

const (
	pathReplica   = "/v1/replica/" // + the name of a channel + the path at the site
	headerReplica = "Atoll-Replica"
	// probeAfter is how long a site may be silent after a handshake before its channel is probed. A server that has lost
	// power does not close its channel.
	probeAfter = 3 * time.Second
	// handshakeTimeout leaves a site time to reach another node, which then connects to a target.
	handshakeTimeout = 25 * time.Second
)

// channelRoute is a channel and the replica that holds it.
type channelRoute struct{ channel, hub string }

// DialSite opens a stream to a site, through the replica that holds its channel. ctx bounds the opening only.
// Errors: channel.ErrOffline, *stream.RefusedError.
func (g *Gateway) DialSite(ctx context.Context, site, path string, header http.Header) (*stream.Conn, error) {
	return g.dialFirst(ctx, g.routesTo(site), path, header)
}

// routesTo lists this replica first, because the stored status lags. It may hold a dead channel, so the other follows.
func (g *Gateway) routesTo(site string) (routes []channelRoute) {
	if g.channel.Online(site) {
		routes = append(routes, channelRoute{site, g.cfg.HubID})
	}
	if s, ok := g.cfg.Sites.Remembered(site); ok && s.Status.Phase == api.PhaseConnected && s.Status.Hub != g.cfg.HubID {
		routes = append(routes, channelRoute{site, s.Status.Hub})
	}
	return routes
}

// dialFirst tries routes until one answers with a stream, or with a refusal that another route would repeat.
func (g *Gateway) dialFirst(ctx context.Context, routes []channelRoute, path string, header http.Header) (*stream.Conn, error) {
	last := channel.ErrOffline
	for _, to := range routes {
		conn, err := g.dial(ctx, to, path, header)
		if err == nil || stream.StatusOf(err, http.StatusBadGateway) != http.StatusBadGateway || ctx.Err() != nil {
			return conn, err
		}
		if !errors.Is(err, channel.ErrOffline) {
			last = err
		}
	}
	return nil, last
}

func (g *Gateway) dial(ctx context.Context, to channelRoute, path string, header http.Header) (*stream.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if to.hub == g.cfg.HubID {
		return stream.Dial(ctx, localStreams{g}, "http://"+to.channel+path, header)
	}
	if g.cfg.Replica == nil {
		return nil, channel.ErrOffline
	}
	url, rt, err := g.cfg.Replica(ctx, to.hub)
	if err != nil || url == "" {
		return nil, errors.Join(channel.ErrOffline, err)
	}
	proven := http.Header{}
	maps.Copy(proven, header)
	proven.Set(headerReplica, g.replicaSecret())
	conn, err := stream.Dial(ctx, rt, url+pathReplica+to.channel+path, proven)
	if stream.StatusOf(err, 0) == http.StatusGone {
		return nil, channel.ErrOffline
	}
	return conn, err
}

// localStreams sends a handshake over a channel of this replica. The URL's host names the channel.
type localStreams struct{ g *Gateway }

func (l localStreams) RoundTrip(r *http.Request) (*http.Response, error) {
	name, listener, began := r.URL.Hostname(), l.g.channel, time.Now()
	if isRescue(name) {
		listener = l.g.rescues.listener
		l.g.rescues.verify(r.Context(), name)
	}
	probe := time.AfterFunc(probeAfter, func() {
		if listener.LastHeard(name).Before(began) {
			listener.Check(name, probeTimeout)
		}
	})
	defer probe.Stop()
	answer, err := listener.Streams().RoundTrip(r)
	if err != nil && !listener.Online(name) {
		return nil, fmt.Errorf("site %s: %w", name, channel.ErrOffline)
	}
	return answer, err
}

// replicaSecret proves that a caller is a replica. A user name would not: administrators choose those freely.
func (g *Gateway) replicaSecret() string {
	mac := hmac.New(sha256.New, g.cfg.SigningKeys.Current().Seed())
	mac.Write([]byte("atoll replica streams 1"))
	return hex.EncodeToString(mac.Sum(nil))
}

// relayForReplica passes on a stream that another replica has authorized.
func (g *Gateway) relayForReplica(w http.ResponseWriter, r *http.Request) {
	if !hmac.Equal([]byte(r.Header.Get(headerReplica)), []byte(g.replicaSecret())) {
		stream.Refuse(w, http.StatusForbidden, errors.New("this path is for the hub's replicas"))
		return
	}
	r.Header.Del(headerReplica)
	err := stream.Relay(w, r, localStreams{g}, "http://"+r.PathValue("channel")+"/"+r.PathValue("path"))
	switch {
	case errors.Is(err, channel.ErrOffline):
		stream.Refuse(w, http.StatusGone, err)
	case err != nil:
		stream.Refuse(w, stream.StatusOf(err, http.StatusBadGateway), err)
	}
}
