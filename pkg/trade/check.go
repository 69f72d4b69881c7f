package trade

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"github.com/atollhq/atoll/internal/contract/serviceimport"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

// maxAnswerBytes is how much of an answer a check reads.
const maxAnswerBytes = 1 << 20

// Check is a request as a till makes it.
type Check struct {
	Name string
	// URL has an empty host name if the till uses the site's address itself. A name is sent, but never looked up.
	URL      url.URL
	Method   string
	Header   http.Header
	Body     string
	Status   int // 0 is any of 200 to 299
	Contains string
	Timeout  time.Duration
	// Hurried is the pause between two attempts after Checker.Hurry.
	Hurried time.Duration
}

// Try makes the request to an address of the site. roots is needed for HTTPS only. The error quotes neither a header
// nor the answer, which may hold credentials or customers' data.
func (c Check) Try(ctx context.Context, address netip.Addr, roots *x509.CertPool) error {
	target := c.URL
	port := cmp.Or(target.Port(), map[string]string{"http": "80", "https": "443"}[target.Scheme])
	if target.Hostname() == "" {
		target.Host = strings.TrimSuffix(net.JoinHostPort(address.String(), target.Port()), ":")
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	err := c.request(ctx, target.String(), net.JoinHostPort(address.String(), port), roots)
	// A server may answer when it sees the client hang up, and net/http can still deliver that late answer.
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within %s", c.Timeout)
	}
	if failure := new(net.OpError); errors.As(err, &failure) {
		err = failure.Err // without the client's port, which would make each failure a new text
	}
	if err != nil {
		target.RawQuery = ""
		return fmt.Errorf("%s %s: %w", c.Method, target.String(), err)
	}
	return nil
}

func (c Check) request(ctx context.Context, target, address string, roots *x509.CertPool) error {
	request, err := http.NewRequestWithContext(ctx, c.Method, target, strings.NewReader(c.Body))
	if err != nil {
		return err
	}
	request.Header.Set("User-Agent", serviceimport.TradeCheckAgent)
	for name, values := range c.Header {
		request.Header[name] = values
	}
	// A connection that is kept open would hide a broken address or certificate. No proxy: the address is on the LAN.
	transport := &http.Transport{
		DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		DialContext: func(_ context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, address)
		},
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if got := response.StatusCode; c.Status != 0 && got != c.Status {
		return fmt.Errorf("status %d instead of %d", got, c.Status)
	} else if c.Status == 0 && got/100 != 2 {
		return errors.New(strings.TrimSpace(fmt.Sprintf("status %d %s", got, http.StatusText(got))))
	}
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxAnswerBytes))
	if err == nil && !bytes.Contains(answer, []byte(c.Contains)) {
		err = fmt.Errorf("the answer does not contain %q", c.Contains)
	}
	return err
}
