package enrol

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/rekey"
)

// OrderRekey revokes a site's key and tokens, and stores the order that its servers fetch. The call can be repeated.
// nodes are the names that the site has reported; ended is as for Revoke.
func (s *Service) OrderRekey(ctx context.Context, site string, o siterekey.Order, nodes []string) (r *siterekey.Record, ended *Token, err error) {
	known, err := s.cfg.Store.Site(ctx, site)
	if err != nil {
		return nil, nil, err
	}
	o.Ordered, r = s.cfg.Now().UTC(), known.Rekey.Clone()
	if err := r.Place(o, nodes); err != nil || o.DryRun || !r.Open() {
		return r, nil, err
	}
	// The tokens come first, because the site carries out a stored order whether or not the user repeats a failed call.
	ended, err = s.endToken(ctx, known)
	if err = errors.Join(err, s.expireTokens(ctx, site)); err != nil {
		return nil, nil, err
	}
	reason := "rekey: " + o.Reason
	err = s.cfg.Store.ChangeSite(ctx, site, func(known *Site) error {
		r = known.Rekey.Clone()
		err := r.Place(o, nodes)
		if known.Rekey = r; r.Open() && known.Revoked.IsZero() {
			known.Revoked, known.Reason = o.Ordered, reason
		}
		return err
	})
	if err == nil && r.Open() {
		s.cfg.Revoked(site, reason)
	}
	return r, ended, err
}

// expireTokens also forgets which keys have used the site's tokens, because such a key may present an expired token.
func (s *Service) expireTokens(ctx context.Context, site string) error {
	tokens, err := s.cfg.Store.Tokens(ctx)
	for _, t := range tokens {
		if t.Site == site {
			err = errors.Join(err, s.cfg.Store.ChangeToken(ctx, t.ID, func(t *Token) error {
				t.Expires = s.cfg.Now().UTC()
				for i := range t.Uses {
					t.Uses[i].Key = ""
				}
				return nil
			}))
		}
	}
	return err
}

func (s *Service) serveCheckIn(w http.ResponseWriter, r *http.Request) {
	var signed siterekey.Signed
	if err := wire.Decode(r.Body, siterekey.MaxBytes, &signed); err != nil {
		s.refuse(w, r, errBad{fmt.Errorf("read the check-in: %w", err)})
		return
	}
	var envelope wire.Envelope
	var answer siterekey.Answer
	c, err := s.prove(signed)
	if err == nil {
		answer, err = s.checkIn(r.Context(), c)
	}
	if err == nil {
		envelope, err = signed.SealAnswer(answer, s.SigningKeyFor(c.certificate, s.cfg.SigningKey()))
	}
	if err != nil {
		s.refuse(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(envelope) // the server checks in again
}

type provenCheckIn struct {
	siterekey.Proven
	site, siteKey string
	certificate   *x509.Certificate
	csr           *x509.CertificateRequest // may be nil
	newKey        string
}

func (s *Service) prove(signed siterekey.Signed) (c provenCheckIn, err error) {
	if err = wire.Unmarshal(signed.CheckIn, &c.CheckIn); err == nil {
		err = c.Check()
	}
	site, siteErr := x509.ParseCertificate(c.Certificate)
	node, nodeErr := x509.ParseCertificate(c.NodeKey)
	if err = errors.Join(err, siteErr, nodeErr); err != nil {
		return c, errBad{fmt.Errorf("read the check-in: %w", err)}
	}
	if c.site, err = s.signed(site); err != nil {
		return c, err
	}
	if err := errors.Join(proof.Verify(site, signed.Text(), signed.BySite), proof.Verify(node, signed.Text(), signed.ByNode)); err != nil {
		return c, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	if !s.cfg.Nonces.Take(signed.Nonce) {
		return c, errBad{errors.New("the nonce is not one of this hub, or old, or used")}
	}
	c.certificate, c.siteKey, c.Key = site, KeyHashOf(site), KeyHashOf(node)
	if len(c.CSR) == 0 {
		return c, nil
	}
	if c.csr, err = parseRequest(c.CSR); err != nil {
		return c, errBad{err}
	}
	if c.newKey = KeyHash(c.csr.RawSubjectPublicKeyInfo); c.newKey == c.siteKey {
		return c, errBad{errors.New("the new identity has the old key")}
	}
	c.Identity, c.Code = c.newKey, CodeOf(c.newKey) // that key has signed the sealing key
	return c, nil
}

// checkIn accepts a revoked or expired certificate, which only names the site here.
func (s *Service) checkIn(ctx context.Context, c provenCheckIn) (answer siterekey.Answer, err error) {
	var before, after Site
	now := s.cfg.Now().UTC()
	err = s.cfg.Store.ChangeSite(ctx, c.site, func(known *Site) error {
		before = *known
		err := c.apply(known, now)
		after = *known
		return err
	})
	if err != nil {
		return answer, err
	}
	if err := s.cfg.CheckedIn(ctx, c.Node, before, after); err != nil {
		return answer, err
	}
	if after.Key == c.newKey {
		// From the same CA and without a mark, because the new identity takes the hub's keys over from the old one.
		answer.Certificate, _, err = s.issuerOf(c.certificate).issue(c.site, "", c.csr.PublicKey, now)
	} else if o := after.Rekey.Order; after.Rekey.Open() {
		answer.Order = &rekey.Request{ID: o.ID, Without: o.Without, KeepIngressCA: o.KeepIngressCA, Reason: o.Reason + " (" + cut(o.By) + " at the hub)"}
	}
	return answer, err
}

func (c provenCheckIn) apply(known *Site, now time.Time) error {
	if c.csr != nil && known.Key == c.newKey { // the answer was lost, or went to another server
		return nil
	}
	if known.Key != c.siteKey {
		return enrolAgain(fmt.Errorf("%w: site %s has another key now", ErrUnknown, c.site), c.site)
	}
	known.Rekey, c.Revoked = known.Rekey.Clone(), !known.Revoked.IsZero()
	accepted, err := known.Rekey.Take(c.Proven, now)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRevoked, err)
	}
	if accepted {
		*known = Site{
			Name: c.site, Key: c.newKey, Seal: c.csr.Subject.CommonName, Token: "rekeyed by " + known.Rekey.Order.By,
			Enrolled: now, Renewed: now, NotAfter: now.Add(Lifetime), Rekey: known.Rekey,
		}
	}
	return nil
}
