package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/ingress/clientca"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// The handshake only asks for a certificate and proves that the client has the key. Each request is then checked
// against its own rule in the current table, so neither another server name nor an open connection avoids a demand.

const (
	// reverifyAfter bounds how long an open connection outlives the expiry of a certificate.
	reverifyAfter = 10 * time.Second
	// maxHintBytes bounds the names of CAs in a handshake, which fails at 64 KiB, and earlier in some clients.
	maxHintBytes = 16 << 10
)

var errNoCertificate = errors.New("the client has sent no certificate")

// certCheck is the compiled form of a route.ClientCert.
type certCheck struct {
	pool    *clientca.Pool
	subject *regexp.Regexp
}

// clientIdentity is the result of one verification. It is immutable, since HTTP/2 requests share it.
type clientIdentity struct {
	pool  *clientca.Pool
	depth int
	at    time.Time

	err                         error
	subject, issuer, escapedPEM string
}

// certCheck returns nil for a rule without a demand.
func (c *compiler) certCheck(spec *route.ClientCert, bundles map[string]string) (*certCheck, error) {
	if spec == nil {
		return nil, nil
	}
	bundle := bundles[spec.CAs]
	if c.clientCAs[bundle] == nil {
		pool, err := clientca.Parse([]byte(bundle))
		if err != nil {
			return nil, err
		}
		c.clientCAs[bundle] = pool
	}
	subject, err := regexp.Compile(spec.Subject)
	if err != nil {
		return nil, err
	}
	return &certCheck{pool: c.clientCAs[bundle], subject: subject}, nil
}

// acceptedCAs returns the CAs by which a client chooses its certificate, or nil if no rule asks for one. An empty pool
// leaves the choice to the client.
func acceptedCAs(rules []*rule) *x509.CertPool {
	cas, seen, sizeBytes := x509.NewCertPool(), map[*clientca.Pool]bool{}, 0
	for _, r := range rules {
		if r.certCheck == nil || seen[r.certCheck.pool] {
			continue
		}
		seen[r.certCheck.pool] = true
		for _, ca := range r.certCheck.pool.CAs {
			cas.AddCert(ca)
			sizeBytes += len(ca.RawSubject)
		}
	}
	switch {
	case len(seen) == 0:
		return nil
	case sizeBytes > maxHintBytes:
		return x509.NewCertPool()
	}
	return cas
}

// askForCertificate turns resumption off, or a client would keep resuming a session with no or a replaced certificate.
func askForCertificate(config *tls.Config, cas *x509.CertPool) {
	config.ClientAuth, config.ClientCAs, config.SessionTicketsDisabled = tls.RequestClientCert, cas, true
}

// checkCertificate reports whether the request may go on. Otherwise the client has been answered, as nginx would.
func (x *exchange) checkCertificate() bool {
	spec := x.rule.ClientCert
	if spec == nil {
		return true
	}
	var state tls.ConnectionState
	if x.conn.tls != nil {
		state = x.conn.tls.ConnectionState()
	}
	if state.ServerName != "" && hostName(state.ServerName) != x.host { // a browser then opens another connection
		x.fail(http.StatusMisdirectedRequest)
		return false
	}
	id := x.conn.identify(state.PeerCertificates, x.rule.certCheck.pool, spec.Depth)
	tolerated := (spec.Optional && errors.Is(id.err, errNoCertificate)) ||
		(spec.AnyIssuer && errors.As(id.err, new(x509.UnknownAuthorityError)))
	switch {
	case id.err != nil && !tolerated:
		x.refuseCertificate(http.StatusBadRequest, id, id.err)
	case spec.Subject != "" && (id.err != nil || !x.rule.certCheck.subject.MatchString(id.subject)):
		x.refuseCertificate(http.StatusForbidden, id, errors.New("no verified subject matches auth-tls-match-cn"))
	default:
		x.identity = id
		return true
	}
	return false
}

func (x *exchange) refuseCertificate(status int, id *clientIdentity, cause error) {
	const maxLoggedBytes = 256
	x.proxy.log.Warn("client certificate refused", "rule", x.rule.Name, "client", x.origin.client,
		"subject", id.subject[:min(len(id.subject), maxLoggedBytes)], "err", cause)
	x.w.Header().Set("Connection", "close") // only a new handshake can bring another certificate
	if page := x.rule.ClientCert.ErrorPage; page != "" && status == http.StatusBadRequest {
		x.w.Header().Set("Location", page)
		x.answer(http.StatusFound, "")
		return
	}
	x.fail(status)
}

// identify remembers its last result, because a verification costs more than the rest of a request.
func (c *clientConn) identify(sent []*x509.Certificate, pool *clientca.Pool, depth int) *clientIdentity {
	if len(sent) == 0 {
		return &clientIdentity{err: errNoCertificate}
	}
	id, now := c.identity.Load(), time.Now()
	if id != nil && id.pool == pool && id.depth == depth && now.Sub(id.at) < reverifyAfter {
		return id
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sent[0].Raw})
	id = &clientIdentity{
		pool: pool, depth: depth, at: now, err: pool.Verify(sent, depth, now),
		subject: clientca.Name(sent[0].RawSubject), issuer: clientca.Name(sent[0].RawIssuer),
		escapedPEM: strings.ReplaceAll(url.QueryEscape(string(text)), "+", "%20"),
	}
	c.identity.Store(id)
	return id
}

// setCertificateHeaders removes a client's own headers on every route, because an open path may lead to the same pods.
// A site that asks for no certificates passes the headers on: there, the owner's own proxy may have set them.
func (x *exchange) setCertificateHeaders(h http.Header) {
	if !x.router.wantsClientCerts {
		return
	}
	const verify, subject, issuer, whole = "Ssl-Client-Verify", "Ssl-Client-Subject-Dn", "Ssl-Client-Issuer-Dn", "Ssl-Client-Cert"
	deleteSpellings(h, verify, subject, issuer, whole)
	id := x.identity
	switch {
	case id == nil:
		return
	case errors.Is(id.err, errNoCertificate):
		h.Set(verify, "NONE")
		return
	case id.err != nil:
		h.Set(verify, "FAILED:unable to verify the first certificate")
	default:
		h.Set(verify, "SUCCESS")
	}
	h.Set(subject, id.subject)
	h.Set(issuer, id.issuer)
	if x.rule.ClientCert.Pass {
		h.Set(whole, id.escapedPEM)
	}
}
