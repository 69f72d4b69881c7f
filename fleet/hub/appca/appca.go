// Package appca is the hub's CA for apps: it certifies each site's intermediate, and publishes the root and the CRLs.
//
// The root has a key of its own, which is derived one way from the hub's signing key. So every replica and every
// backup has the root, even a backup from before its first use, and a rekey of the hub replaces it.
//
// No step revokes an intermediate. The hub records the identity with which a site asked, and the CRL lists whatever was
// issued to an identity that is no longer valid. A revocation, rekey, restore, move or deletion thus cannot miss one.
package appca

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/remedy"
)

const maxSiteCRLBytes = 512

// Config is what a Service needs.
type Config struct {
	Sites *sites.Store
	// SigningKeys has the hub's current key first, and during a rekey also the other one. Repeats are ignored.
	SigningKeys []ed25519.PrivateKey
	Audit       func(event, user string, facts ...any)
	Now         func() time.Time
}

// Service works on every replica.
type Service struct {
	cfg   Config
	roots []*root

	mu     sync.Mutex
	latest lists
}

// New derives the roots.
func New(cfg Config) (*Service, error) {
	s := &Service{cfg: cfg}
	for _, key := range cfg.SigningKeys {
		r, err := deriveRoot(key)
		if err != nil {
			return nil, fmt.Errorf("derive the app CA: %w", err)
		}
		if s.rootAmong(r.cert.SubjectKeyId) == nil {
			s.roots = append(s.roots, r)
		}
	}
	return s, nil
}

// rootAmong returns the first of the hub's roots that has one of the key IDs, or nil.
func (s *Service) rootAmong(ids ...[]byte) *root {
	for _, r := range s.roots {
		if slices.ContainsFunc(ids, func(id []byte) bool { return bytes.Equal(id, r.cert.SubjectKeyId) }) {
			return r
		}
	}
	return nil
}

// request is an appcert.Request that has passed its checks.
type request struct {
	site, identity string
	key            *ecdsa.PublicKey
	keyID, crl     []byte
	root           *root
	held           *x509.Certificate // the site's certificate for key, if this hub has signed it
}

// ServeSite serves appcert.Path to an authenticated site.
func (s *Service) ServeSite(w http.ResponseWriter, r *http.Request, site string) {
	q, err := s.readRequest(r.Body, site)
	if err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	certificate, err := s.issue(r.Context(), q)
	if err != nil {
		route.WriteError(w, err)
		return
	}
	httpjson.Write(w, http.StatusOK, appcert.Response{Certificate: certificate, Root: q.root.cert.Raw})
}

func (s *Service) readRequest(body io.Reader, site string) (*request, error) {
	var sent appcert.Request
	if err := wire.Decode(body, appcert.MaxBytes, &sent); err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	if err := appcert.CheckSite(site); err != nil {
		return nil, err
	}
	parsed, _ := x509.ParsePKIXPublicKey(sent.PublicKey) // nil after an error
	key, ok := parsed.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the public key is not a P-256 key")
	}
	q := &request{site: site, key: key, keyID: appcert.KeyID(sent.PublicKey), crl: sent.CRL, root: s.roots[0]}
	if err := q.checkCRL(); err != nil {
		return nil, fmt.Errorf("check the site's CRL: %w", err)
	}
	if len(sent.Roots) > 0 {
		q.root = s.rootAmong(sent.Roots...)
	}
	if q.root == nil {
		return nil, remedy.Wrap(errors.New("the hub has another root"),
			"once the site's clients trust that root, add it to spec.certificates.roots")
	}
	held, err := x509.ParseCertificate(sent.Certificate)
	if err == nil && bytes.Equal(held.SubjectKeyId, q.keyID) && slices.Equal(held.Subject.Organization, []string{site}) {
		if issuer := s.rootAmong(held.AuthorityKeyId); issuer != nil && held.CheckSignatureFrom(issuer.cert) == nil {
			q.held = held
		}
	}
	return q, nil
}

// checkCRL is strict because the list joins those of all other sites in one file, which a single site must not spoil.
func (q *request) checkCRL() error {
	crl, err := x509.ParseRevocationList(q.crl)
	if err != nil {
		return err
	}
	const numberAndKeyID = 2
	switch {
	case !bytes.Equal(crl.RawIssuer, encodeName(appcert.CASubject(q.site))) || !bytes.Equal(crl.AuthorityKeyId, q.keyID):
		return errors.New("it names another issuer")
	case len(crl.RevokedCertificateEntries) > 0, len(crl.Extensions) != numberAndKeyID, crl.Number == nil,
		len(crl.Raw) != len(q.crl), len(q.crl) > maxSiteCRLBytes:
		return errors.New("it is not empty")
	}
	return crl.CheckSignatureFrom(&x509.Certificate{PublicKey: q.key, PublicKeyAlgorithm: x509.ECDSA})
}

// issue returns the site's certificate in DER. The certificate is stored first, or the hub could not revoke it.
func (s *Service) issue(ctx context.Context, q *request) ([]byte, error) {
	var enrolment enrol.Site
	body, err := s.cfg.Sites.Object(ctx, sites.KindSite, q.site)
	if err == nil {
		err = json.Unmarshal(body, &enrolment)
	}
	if err != nil {
		return nil, fmt.Errorf("read the identity of site %s: %w", q.site, err)
	}
	if !enrolment.Revoked.IsZero() {
		return nil, route.Fail(http.StatusForbidden, enrol.ErrRevoked)
	}
	q.identity = enrolment.Key

	// All sites ask again after a restart of the hub, and that must cost no write.
	body, err = s.cfg.Sites.Object(ctx, kind, q.site)
	if err != nil && !errors.Is(err, sites.ErrNotFound) {
		return nil, fmt.Errorf("read the intermediates of site %s: %w", q.site, err)
	}
	r, err := decodeRecord(body)
	if err != nil || r.answers(q, s.cfg.Now()) {
		return r.Certificate, err
	}
	err = s.cfg.Sites.ChangeObject(ctx, kind, q.site, func(old []byte) (_ []byte, err error) {
		r, err = decodeRecord(old)
		if err == nil {
			err = r.add(q, s.cfg.Now())
		}
		if err != nil {
			return nil, err
		}
		return format.Marshal(r)
	})
	if err != nil {
		return nil, err
	}
	s.cfg.Audit("site.intermediate", "system:site:"+q.site, "site", q.site, "serial", fmt.Sprintf("%X", r.last().Serial))
	return r.Certificate, nil
}
