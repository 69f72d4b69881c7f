package health

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/loop"
)

const (
	probeInterval = time.Second
	probeTimeout  = 2 * time.Second
)

// APIProbe checks the readiness of this machine's API server while this server is the leader.
type APIProbe struct {
	URL, CAFile string
	CertFile    string // a certificate and its key, because the API server may reject anonymous requests
	Leads       func() bool
	Servers     func() []string // URLs of the site's API servers, for AnyReady

	healthy atomic.Bool
}

// Healthy reports the result of the last check.
func (p *APIProbe) Healthy() bool { return p.healthy.Load() }

// Run checks every second until ctx ends.
func (p *APIProbe) Run(ctx context.Context, ready func()) error {
	ready()
	var checked time.Time
	for range loop.NowAndEvery(ctx, probeInterval/5) {
		switch led := p.Leads(); {
		case !led:
			checked = time.Time{}
		case checked.IsZero() || time.Since(checked) >= probeInterval:
			checked = time.Now()
			p.healthy.Store(p.Check(ctx) == nil)
		}
	}
	return nil
}

// AnyReady reports whether some API server of the site is ready.
func (p *APIProbe) AnyReady(ctx context.Context) bool {
	return slices.ContainsFunc(p.Servers(), func(server string) bool { return p.check(ctx, server+"/readyz") == nil })
}

// Check checks this machine's API server once.
func (p *APIProbe) Check(ctx context.Context) error { return p.check(ctx, p.URL) }

// check opens a new connection each time, because a kept one would hide that the server accepts no more.
func (p *APIProbe) check(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	pem, err := os.ReadFile(p.CAFile)
	if err != nil {
		return err
	}
	pair, err := tls.LoadX509KeyPair(p.CertFile, p.CertFile)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
		RootCAs: roots, MinVersion: tls.VersionTLS12, ServerName: "kubernetes", Certificates: []tls.Certificate{pair},
	}}}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the API says %s", response.Status)
	}
	return nil
}
