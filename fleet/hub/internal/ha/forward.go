package ha

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/reach"
	"github.com/atollhq/atoll/pkg/remedy"
)

// headerForwarded stops a request from circling between replicas. It does not reach the site.
const headerForwarded = "Atoll-Forwarded"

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

// ToLeader serves a request with next on the leader, and forwards it there on any other replica.
func (f *Forwarder) ToLeader(next http.Handler) http.Handler {
	e := f.Elector
	if e == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if e.Leads() {
			next.ServeHTTP(w, r)
			return
		}
		leader, err := e.currentLeader(r.Context())
		if err != nil || leader.ID == e.cfg.ID || leader.URL == "" {
			w.Header().Set("Retry-After", "2")
			httpjson.WriteProblem(w, http.StatusServiceUnavailable, remedy.Wrap(errors.New("no hub leads at this moment"), "try again in some seconds"))
			return
		}
		proxy, err := f.proxyTo(leader.URL)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		out := r.Clone(r.Context())
		dropIdentity(out.Header)
		if who, err := f.User(r); err == nil {
			out.Header.Del("Authorization")
			setIdentity(out.Header, who)
		}
		proxy.ServeHTTP(w, out)
	})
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

func (f *Forwarder) proxyTo(address string) (http.Handler, error) {
	to, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("the address of the hub that leads: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.transport == nil {
		if f.transport, err = f.peerTransport(); err != nil {
			return nil, err
		}
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.Out.Host = r.In.Host // the dashboard compares it with a page's origin
			r.SetXForwarded()
		},
		Transport:      f.transport,
		ModifyResponse: reach.EndWell,
		FlushInterval:  -1, // stream the output of a push
		ErrorLog:       nil,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			f.Elector.cfg.Log.Warn("the hub that leads does not answer", "url", address, "err", err)
			w.Header().Set("Retry-After", "5")
			httpjson.WriteProblem(w, http.StatusBadGateway, remedy.Wrap(errors.New("the hub that leads does not answer"), "try again in some seconds: another takes over"))
		},
	}, nil
}

func (f *Forwarder) peerTransport() (*http.Transport, error) {
	roots, err := os.ReadFile(f.CAFile)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(roots)
	return &http.Transport{
		TLSClientConfig: &tls.Config{
			RootCAs: pool, ServerName: f.ServerName, MinVersion: tls.VersionTLS13,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // read each time, because it is renewed
				pair, err := tls.LoadX509KeyPair(f.ClientCert, f.ClientCert)
				return &pair, err
			},
		},
		Proxy: nil, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute,
	}, nil
}
