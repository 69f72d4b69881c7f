package enrol

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/balancer"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/internal/pathmtu"
	"github.com/atollhq/atoll/internal/remedy"
)

// Client is how a site asks the hub for its identity, before it has a channel.
type Client struct {
	URL   string
	Roots []byte // by which the hub is known, PEM; empty: the authorities of the machine
	Own   []byte // those of the hub itself, by which it is known as well, PEM: the token pins them, or the site has them since it enrolled
	Proxy func(*http.Request) (*url.URL, error)
	// ExtraRoots returns further CAs, PEM, which may change while the client is in use. It may be nil.
	ExtraRoots func() []byte
}

const maxAnswer = 256 << 10

// Request is what a site says of itself.
type Request struct {
	Token, Site, Node, Hardware string
	Made                        bool // the token, by FromSiteToken
}

// Enrol asks for a certificate of the identity's key. Waiting in the answer tells that a person has to approve it first.
func (c Client) Enrol(ctx context.Context, id Identity, q Request) (wire.Enrolled, error) {
	csr, err := id.request()
	if err != nil {
		return wire.Enrolled{}, err
	}
	if c, err = c.pinned(ctx, q.Token); err != nil {
		return wire.Enrolled{}, err
	}
	answer, _, err := c.call(ctx, http.MethodPost, wire.PathEnrol, wire.EnrolRequest{
		Token: q.Token, Made: q.Made, Site: q.Site, Node: q.Node, CSR: csr, Time: time.Now().UTC(), Hardware: q.Hardware,
	})
	if err != nil {
		return answer, fmt.Errorf("enrol at %s: %w", c.URL, err)
	}
	if answer.Roots == nil {
		answer.Roots = c.Roots
	}
	return answer, c.check(id, answer)
}

// request returns the certificate request for an identity.
func (i Identity) request() ([]byte, error) {
	key, err := i.Signer()
	if err != nil {
		return nil, err
	}
	seal, err := i.Recipient()
	if err != nil {
		return nil, err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: seal}}, key)
	if err != nil {
		return nil, fmt.Errorf("ask for a certificate: %w", err)
	}
	return csr, nil
}

// pinned fetches the authorities of a hub whose hash the token has. They are nobody's secret, and the hash says that they are the right ones.
func (c Client) pinned(ctx context.Context, token string) (Client, error) {
	if len(c.Roots) > 0 || token == "" {
		return c, nil
	}
	_, _, pin, err := ParseToken(token)
	if err != nil || pin == "" {
		return c, err
	}
	c.Own, err = c.PinnedRoots(ctx, pin)
	return c, err
}

// Renew asks for a new certificate of the same key. The old one may have expired.
func (c Client) Renew(ctx context.Context, id Identity) (wire.Enrolled, error) {
	key, err := id.Signer()
	if err != nil {
		return wire.Enrolled{}, err
	}
	seal, err := id.Recipient()
	if err != nil {
		return wire.Enrolled{}, err
	}
	_, header, err := c.call(ctx, http.MethodGet, wire.PathTrust, nil)
	if err != nil {
		return wire.Enrolled{}, fmt.Errorf("renew the certificate: %w", err)
	}
	nonce := header.Get(wire.HeaderNonce)
	signature, err := proof.Sign(key, wire.RenewText(nonce, id.Certificate, seal))
	if err != nil {
		return wire.Enrolled{}, fmt.Errorf("renew the certificate: %w", err)
	}
	answer, _, err := c.call(ctx, http.MethodPost, wire.PathRenew, wire.RenewRequest{
		Certificate: id.Certificate, Nonce: nonce, Signature: signature, Seal: seal, Time: time.Now().UTC(),
	})
	if err != nil {
		return answer, fmt.Errorf("renew the certificate: %w", err)
	}
	return answer, c.check(id, answer)
}

// check refuses an answer that is not for us.
func (c Client) check(id Identity, answer wire.Enrolled) error {
	if answer.Waiting {
		return nil
	}
	cert, err := x509.ParseCertificate(answer.Certificate)
	if err != nil {
		return fmt.Errorf("read the certificate from the hub: %w", err)
	}
	key, err := id.Signer()
	if err != nil {
		return err
	}
	if mine, err := x509.MarshalPKIXPublicKey(key.Public()); err != nil || !bytes.Equal(mine, cert.RawSubjectPublicKeyInfo) {
		return errors.New("the certificate from the hub is of another key")
	}
	if !wire.ValidName(answer.Site) || len(answer.Keys) == 0 || len(answer.Keys) > wire.MaxPublicKeys {
		return errors.New("the answer of the hub makes no sense")
	}
	return nil
}

func (c Client) roots() [][]byte {
	known := [][]byte{c.Roots}
	if len(c.Own) > 0 {
		known = append(known, c.Own)
	}
	if c.ExtraRoots != nil {
		if extra := c.ExtraRoots(); len(extra) > 0 {
			known = append(known, withoutRetired(extra, c.Own))
		}
	}
	return known
}

func (c Client) call(ctx context.Context, method, path string, body any) (wire.Enrolled, http.Header, error) {
	trust, err := proof.Trust(c.URL, c.roots()...)
	if err != nil {
		return wire.Enrolled{}, nil, err
	}
	return c.callWith(ctx, trust, method, path, body)
}

func (c Client) callWith(ctx context.Context, trust *tls.Config, method, path string, body any) (answer wire.Enrolled, header http.Header, err error) {
	header, err = c.exchange(ctx, trust, method, path, body, &answer)
	return answer, header, err
}

func (c Client) exchange(ctx context.Context, trust *tls.Config, method, path string, body, answer any) (header http.Header, err error) {
	proxy := c.Proxy
	if proxy == nil {
		proxy = http.ProxyFromEnvironment
	}
	transport := &http.Transport{TLSClientConfig: trust, Proxy: proxy, DisableKeepAlives: true, TLSHandshakeTimeout: 20 * time.Second, MaxResponseHeaderBytes: 16 << 10}
	transport.DialContext, transport.OnProxyConnectResponse = pathmtu.Least.Dial, balancer.CheckTunnel
	client := http.Client{Transport: transport, Timeout: 30 * time.Second, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	var data []byte
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	response, err := client.Do(r)
	if err != nil {
		var wrapped *url.Error
		if errors.As(err, &wrapped) {
			err = wrapped.Err
		}
		return nil, balancer.ExplainDial(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, problemOf(response.StatusCode, response.Body)
	}
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
		return nil, balancer.CheckStatus(response.StatusCode)
	}
	return response.Header, wire.Decode(response.Body, maxAnswer, answer)
}

func problemOf(status int, body io.Reader) error {
	var p wire.Problem
	if wire.Decode(body, maxAnswer, &p) != nil || p.Detail == "" {
		if foreign := balancer.CheckStatus(status); foreign != nil {
			return foreign
		}
		return balancer.ExplainStatus(status, fmt.Errorf("the hub answers %d %s", status, http.StatusText(status)))
	}
	text := wire.OneLine(p.Detail)
	err := errors.New(text)
	if rest, ok := strings.CutPrefix(text, ErrRevoked.Error()); ok {
		err = fmt.Errorf("%w%s", ErrRevoked, rest)
	}
	if status == http.StatusForbidden {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if p.Remedy != "" {
		err = remedy.Wrap(err, "%s", wire.OneLine(p.Remedy))
	}
	return err
}

// ErrRefused tells a site that asking again in the same way is of no use.
var ErrRefused = errors.New("refused")
