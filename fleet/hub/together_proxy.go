package hub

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
	"time"

	"github.com/atollhq/atoll/fleet/hub/internal/httpjson"
	"github.com/atollhq/atoll/fleet/reach"
	"github.com/atollhq/atoll/pkg/remedy"
)

// byLeader answers on the hub that leads: here, or by asking it in the name of whoever asks. Who that is was settled here; the other hub takes this
// one's word for it, as upstream's API servers do behind an aggregator.
func (p *parts) byLeader(next http.Handler) http.Handler {
	t := p.together
	if t == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if t.leads() {
			next.ServeHTTP(w, r)
			return
		}
		leader, err := t.whoLeads(r.Context())
		if err != nil || leader.ID == t.id || leader.URL == "" {
			w.Header().Set("Retry-After", "2")
			httpjson.WriteProblem(w, http.StatusServiceUnavailable, remedy.Wrap(errors.New("no hub leads at this moment"), "try again in some seconds"))
			return
		}
		proxy, err := p.proxyTo(leader.URL)
		if err != nil {
			httpjson.WriteProblem(w, http.StatusInternalServerError, err)
			return
		}
		out := r.Clone(r.Context())
		for name := range out.Header {
			if strings.HasPrefix(http.CanonicalHeaderKey(name), "X-Remote-") {
				out.Header.Del(name)
			}
		}
		if who, err := p.gate.User(r); err == nil {
			out.Header.Del("Authorization")
			out.Header.Set("X-Remote-User", who.GetName())
			for _, g := range who.GetGroups() {
				out.Header.Add("X-Remote-Group", g)
			}
		}
		proxy.ServeHTTP(w, out)
	})
}

// proxyTo leads to another hub.
func (p *parts) proxyTo(address string) (http.Handler, error) {
	to, err := url.Parse(address)
	if err != nil {
		return nil, fmt.Errorf("the address of the hub that leads: %w", err)
	}
	p.proxyMu.Lock()
	defer p.proxyMu.Unlock()
	if p.proxy == nil {
		if p.proxy, err = p.hub.peerTransport(); err != nil {
			return nil, err
		}
	}
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.Out.Host = r.In.Host // by which pages know where they belong
			r.SetXForwarded()
		},
		Transport:      p.proxy,
		ModifyResponse: reach.EndWell,
		FlushInterval:  -1, // what a push says appears while it runs
		ErrorLog:       nil,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			p.log.Warn("the hub that leads does not answer", "url", address, "err", err)
			w.Header().Set("Retry-After", "5")
			httpjson.WriteProblem(w, http.StatusBadGateway, remedy.Wrap(errors.New("the hub that leads does not answer"), "try again in some seconds: another takes over"))
		},
	}, nil
}

// peerTransport talks to other hubs: they are known by the hubs' authority and name, and know this one by its certificate for the front.
func (h *Hub) peerTransport() (*http.Transport, error) {
	roots, err := os.ReadFile(h.paths.ServerCA.Cert)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(roots)
	return &http.Transport{
		TLSClientConfig: &tls.Config{
			RootCAs: pool, ServerName: h.url.Hostname(), MinVersion: tls.VersionTLS13,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { // it is renewed now and then
				pair, err := tls.LoadX509KeyPair(h.paths.FrontProxyClient, h.paths.FrontProxyClient)
				return &pair, err
			},
		},
		Proxy: nil, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute,
	}, nil
}
