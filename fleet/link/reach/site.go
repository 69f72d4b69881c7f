package reach

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	kubetransport "k8s.io/client-go/transport"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/internal/contract/diagnose"
)

// SiteConfig is what the site's end needs.
type SiteConfig struct {
	// Kube is the site's API, with the right to act as anybody.
	Kube *rest.Config
	// Most is the highest role that people of the hub get here; None refuses all.
	Most access.Role
	Log  *slog.Logger
	// Diagnose writes the site's support archive. It may be nil.
	Diagnose http.Handler
	// FailureLog finds the log that the site has kept of a failed release. It may be nil.
	FailureLog failurelog.Finder
}

// Groups in which people of the hub are on a site.
const (
	group       = "atoll:reach"
	groupPrefix = group + ":" // + role
)

// extraSession is by which the site's audit log names the session; escaped as the API server wants it.
const extraSession = "Impersonate-Extra-Atoll.dev%2fsession"

// NewSite returns the site's end: the http.Handler of wire.PathReach.
func NewSite(cfg SiteConfig) (http.Handler, error) {
	api, err := url.Parse(cfg.Kube.Host)
	if err != nil || api.Host == "" {
		return nil, fmt.Errorf("address of the site's API: %q", cfg.Kube.Host)
	}
	transport, err := localTransport(cfg.Kube)
	if err != nil {
		return nil, err
	}
	if file := cfg.Kube.BearerTokenFile; file != "" { // a pod's service account token rotates
		if transport, err = kubetransport.NewBearerAuthWithRefreshRoundTripper(cfg.Kube.BearerToken, file, transport); err != nil {
			return nil, fmt.Errorf("read the token for the site's API: %w", err)
		}
	}
	proxy := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, BufferPool: newBuffers(), ErrorLog: slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
		Rewrite: func(p *httputil.ProxyRequest) { toAPI(p, api, cfg.Kube.BearerToken) },
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				cfg.Log.Debug("the site's API did not answer the hub", "err", err)
				refuse(w, strings.TrimPrefix(r.URL.Path, wire.PathReach), http.StatusBadGateway, metav1.StatusReasonServiceUnavailable, "the API server of the site does not answer: "+wire.OneLine(err.Error()))
			}
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who, err := caller(r, cfg.Most)
		if err != nil {
			refuse(w, strings.TrimPrefix(r.URL.Path, wire.PathReach), http.StatusForbidden, metav1.StatusReasonForbidden, err.Error())
			return
		}
		// The server's deadlines are for documents; these may last for days.
		c := http.NewResponseController(w)
		_ = c.SetReadDeadline(time.Time{})
		_ = c.SetWriteDeadline(time.Time{})
		if cfg.Diagnose != nil && r.URL.Path == wire.PathReach+diagnose.HubPath {
			serveDiagnosis(w, r, cfg, who)
			return
		}
		if cfg.FailureLog != nil && r.URL.Path == wire.PathReach+failurelog.HubPath {
			failureLogs{cfg, api, transport}.serve(w, r, who)
			return
		}
		proxy.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), personKey{}, who)))
	}), nil
}

type personKey struct{}

type person struct {
	name  string
	role  access.Role
	teams []string // Kubernetes groups
}

// caller reads on whose behalf a request comes.
func caller(r *http.Request, most access.Role) (person, error) {
	if most == access.None {
		return person{}, errors.New("this site does not let the hub in: hub-reach is off")
	}
	name, err := url.QueryUnescape(r.Header.Get(wire.HeaderReachUser))
	if err != nil || name == "" || len(name) > 512 || strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c == 0x7f }) {
		return person{}, errors.New("the hub does not say on whose behalf it asks")
	}
	role, ok := access.ParseRole(r.Header.Get(wire.HeaderReachRole))
	teams := teamGroups(r.Header.Get(headerTeams), most)
	if !ok && len(teams) == 0 {
		return person{}, errors.New("the hub does not say which role its user has")
	}
	return person{nameAtSite(name), min(role, most), teams}, nil
}

// toAPI makes the request for the site's API server.
func toAPI(p *httputil.ProxyRequest, api *url.URL, token string) {
	who := p.In.Context().Value(personKey{}).(person)
	session := p.In.Header.Get(wire.HeaderReachSession)
	strip(p.Out.Header)
	reroute(p.Out.URL, wire.PathReach, "")
	if p.Out.URL.Path == "" {
		p.Out.URL.Path = "/"
	}
	p.Out.URL.Scheme, p.Out.URL.Host, p.Out.Host = api.Scheme, api.Host, api.Host
	actAs(p.Out.Header, who, session, token)
}

// actAs sets the headers with which the agent impersonates a user of the hub.
func actAs(header http.Header, who person, session, token string) {
	if token != "" {
		header.Set("Authorization", "Bearer "+token)
	}
	header["Impersonate-User"] = []string{who.name}
	header["Impersonate-Group"] = who.teams
	if who.role > access.None { // the common group may read nodes and volumes
		header["Impersonate-Group"] = append(groupsOf(who.role), who.teams...)
	}
	header[extraSession] = []string{session}
}

// localTransport reaches the site's API by HTTP/1.1 alone: what upgrades a connection needs it, and between two processes of one machine it
// costs nothing. Certificates are read again for each connection, because they are renewed.
func localTransport(cfg *rest.Config) (http.RoundTripper, error) {
	pem := cfg.CAData
	if cfg.CAFile != "" {
		var err error
		if pem, err = os.ReadFile(cfg.CAFile); err != nil {
			return nil, fmt.Errorf("read the authority of the site's API: %w", err)
		}
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, errors.New("the authority of the site's API is no certificate")
	}
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, ServerName: cfg.ServerName, NextProtos: []string{"http/1.1"}}
	if cfg.CertFile != "" || len(cfg.CertData) > 0 {
		tlsConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			var pair tls.Certificate
			var err error
			if cfg.CertFile != "" {
				pair, err = tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
			} else {
				pair, err = tls.X509KeyPair(cfg.CertData, cfg.KeyData)
			}
			return &pair, err
		}
	}
	return &http.Transport{
		TLSClientConfig: tlsConfig, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext, TLSHandshakeTimeout: 10 * time.Second,
		MaxIdleConns: 8, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute, DisableCompression: true,
		ReadBufferSize: 8 << 10, WriteBufferSize: 8 << 10,
	}, nil
}
