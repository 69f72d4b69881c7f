package health

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"time"
)

const probeTimeout = 2 * time.Second

// APIProbe checks the readiness of this machine's API server.
type APIProbe struct {
	URL, CAFile string
	CertFile    string          // a certificate and its key, because the API server may reject anonymous requests
	Servers     func() []string // URLs of the site's API servers
}

// Check opens a new connection each time, because a kept one would hide that the server accepts no more.
func (p *APIProbe) Check(ctx context.Context) error {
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
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL, nil)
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
