package ha

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/ha/lease"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

// headerForwarded stops a request from circling between replicas. It does not reach the site.
const headerForwarded = "Atoll-Forwarded"

const (
	awaitLeaderFor = 2 * lease.Duration
	retryEvery     = 250 * time.Millisecond
	connectTimeout = 5 * time.Second
)

var errNoLeader = errors.New("no hub leads at this moment")

// Forwarder proxies requests to other replicas on behalf of their callers. The receiving replica trusts the identity
// that this one established, as Kubernetes API servers do behind an aggregator.
type Forwarder struct {
	Elector    *Elector // nil for a single hub, which forwards nothing
	User       func(*http.Request) (user.Info, error)
	CAFile     string // verifies other replicas
	ServerName string
	ClientCert string // PEM file with the front-proxy certificate and key

	mu        sync.Mutex
	transport *http.Transport
}

// ToLeader serves a request with next on the leader, and forwards it there on any other replica. While the
// leader changes, the request waits.
func (f *Forwarder) ToLeader(next http.Handler) http.Handler {
	e := f.Elector
	if e == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for deadline := time.Now().Add(awaitLeaderFor); ; {
			if e.serveAsLeader(next, w, r) {
				return
			}
			sent, err := f.toObservedLeader(w, r)
			switch {
			case err == nil:
				return
			case sent && !repeatable(r):
				f.writeNoAnswer(w, r, err)
				return
			case time.Now().After(deadline):
				w.Header().Set("Retry-After", "2")
				httpjson.WriteProblem(w, http.StatusServiceUnavailable,
					remedy.Wrap(errNoLeader, "try again in some seconds; /readyz of each replica says what is wrong"))
				return
			}
			if !retry.Sleep(r.Context(), retryEvery) {
				return
			}
		}
	})
}

// repeatable reports whether a request may be sent a second time. A Git push begins with such a request.
func repeatable(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.ContentLength == 0
}

// toObservedLeader forwards a request until it is answered or the leader's term ends. After an error nothing has been
// written to w; sent reports whether the leader may have received the request.
func (f *Forwarder) toObservedLeader(w http.ResponseWriter, r *http.Request) (sent bool, err error) {
	leader := f.Elector.observedTerm()
	if leader == nil {
		return false, errNoLeader
	}
	proxy, err := f.proxyTo(leader.URL)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(leader.ctx, cancel)()
	out := r.Clone(ctx)
	dropIdentity(out.Header)
	if who, err := f.User(r); err == nil {
		out.Header.Del("Authorization")
		setIdentity(out.Header, who)
	}
	proxy.ErrorHandler = func(_ http.ResponseWriter, _ *http.Request, failure error) { err = failure }
	proxy.ServeHTTP(w, out)
	return true, err
}

func (f *Forwarder) writeNoAnswer(w http.ResponseWriter, r *http.Request, err error) {
	f.Elector.cfg.Log.Warn("the hub that leads does not answer", "path", r.URL.Path, "err", err)
	w.Header().Set("Retry-After", "5")
	httpjson.WriteProblem(w, http.StatusBadGateway,
		remedy.Wrap(errors.New("the hub that leads does not answer"), "try again in some seconds: another takes over"))
}

// ToSiteOwner forwards a request for a site's API to the replica that holds the site's connection. online reports
// whether this replica does.
func (f *Forwarder) ToSiteOwner(next *reach.Hub, online func(site string) bool) http.Handler {
	e := f.Elector
	if e == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		address := ""
		if name, ok := reach.SiteOf(r.URL.Path); ok && r.Header.Get(headerForwarded) == "" && !online(name) {
			if s, known := e.cfg.Sites.Remembered(name); known && s.Status.Hub != e.cfg.ID {
				address = e.peerURL(r.Context(), s.Status.Hub)
			}
		}
		proxy, err := f.proxyTo(address)
		if address == "" || err != nil {
			next.ServeHTTP(w, r) // which reports why the site cannot be reached
			return
		}
		ctx, end := next.Until(r.Context())
		defer end()
		out := r.Clone(ctx)
		out.Header.Del("Cookie")
		dropIdentity(out.Header)
		out.Header.Set(headerForwarded, e.cfg.ID)
		if out.Header.Get("Authorization") == "" { // a client certificate ends here; a token is checked by the other replica
			if who, err := f.User(out); err == nil {
				setIdentity(out.Header, who)
			}
		}
		proxy.ServeHTTP(w, out)
	})
}

func dropIdentity(header http.Header) {
	for name := range header {
		if strings.HasPrefix(http.CanonicalHeaderKey(name), "X-Remote-") {
			header.Del(name)
		}
	}
}

func setIdentity(header http.Header, who user.Info) {
	header.Set("X-Remote-User", who.GetName())
	for _, group := range who.GetGroups() {
		header.Add("X-Remote-Group", group)
	}
}

func (f *Forwarder) proxyTo(address string) (*httputil.ReverseProxy, error) {
	to, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("the address of the hub that leads: %w", err)
	}
	transport, err := f.peerTransport()
	if err != nil {
		return nil, err
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.Out.Host = r.In.Host // the dashboard compares it with a page's origin
			r.SetXForwarded()
		},
		Transport:      transport,
		ModifyResponse: reach.EndWell,
		FlushInterval:  -1, // stream the output of a push
		ErrorLog:       nil,
		ErrorHandler:   f.writeNoAnswer,
	}, nil
}

func (f *Forwarder) peerTransport() (*http.Transport, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.transport != nil {
		return f.transport, nil
	}
	roots, err := os.ReadFile(f.CAFile)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(roots)
	f.transport = &http.Transport{
		TLSClientConfig: &tls.Config{
			RootCAs: pool, ServerName: f.ServerName, MinVersion: tls.VersionTLS13,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // read each time, because it is renewed
				pair, err := tls.LoadX509KeyPair(f.ClientCert, f.ClientCert)
				return &pair, err
			},
		},
		DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext, TLSHandshakeTimeout: 2 * connectTimeout,
		Proxy: nil, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute,
	}
	return f.transport, nil
}
