package enrol

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/sitemove"
)

// ProveMove checks that the sender of a request has the key of the returned certificate. It proves nothing else: the
// caller must compare that key with the one that it has on record.
func (s *Service) ProveMove(signed sitemove.Signed) (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(signed.Certificate)
	if err != nil {
		return nil, fmt.Errorf("read the certificate: %w", err)
	}
	if err := proof.Verify(cert, signed.Text(), signed.Signature); err != nil {
		return nil, err
	}
	if !s.cfg.Nonces.Take(signed.Nonce) {
		return nil, errors.New("the nonce is not one of this hub, or old, or used")
	}
	return cert, nil
}

// CertifyMoved issues this hub's certificate for the key of another hub's, if that key is the site's here.
// Errors: ErrUnknown, ErrRevoked.
func (s *Service) CertifyMoved(ctx context.Context, site string, cert *x509.Certificate) (wire.Enrolled, error) {
	now := s.cfg.Now().UTC()
	der, notAfter, err := s.cfg.Authority.issue(site, "", cert.PublicKey, now)
	if err != nil {
		return wire.Enrolled{}, fmt.Errorf("certify site %s: %w", site, err)
	}
	err = s.cfg.Store.ChangeSite(ctx, site, func(known *Site) error {
		known.Renewed, known.NotAfter = now, notAfter
		return current(*known, cert)
	})
	if err != nil {
		return wire.Enrolled{}, err
	}
	return wire.Enrolled{Site: site, Certificate: der, Keys: s.cfg.Keys(), Roots: s.cfg.Roots, Time: now}, nil
}
