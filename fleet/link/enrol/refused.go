package enrol

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// A hub that is restored from a backup has forgotten the keys that it has certified since. Such a key waits for an
// approval by code, so that nobody needs root at the site. The certificate alone is not enough: the hub has also
// forgotten whether the key was revoked.

// Refusal is a caller whose certificate this hub issued for a site, and whose key is not the one that the hub knows.
type Refusal struct {
	Site   string
	Issued time.Time // the certificate
	// Newer is set if the certificate is from after the site's last known enrolment and revocation.
	Newer bool
	// Waits is set if the caller is in the waiting room.
	Waits bool
}

// refusalOf returns false for a foreign certificate, for the known key, and if the store fails.
func (s *Service) refusalOf(ctx context.Context, cert *x509.Certificate) (Refusal, bool) {
	name, err := s.signed(cert)
	if err != nil {
		return Refusal{}, false
	}
	known, err := s.cfg.Store.Site(ctx, name)
	if (err != nil && !errors.Is(err, ErrNotFound)) || known.Key == KeyHashOf(cert) {
		return Refusal{}, false
	}
	issued := cert.NotBefore.Add(backdated)
	return Refusal{Site: name, Issued: issued, Newer: issued.After(known.Enrolled) && issued.After(known.Revoked)}, true
}

// turnAway records a caller that cannot open a channel because of cause, and returns the error for that caller.
func (s *Service) turnAway(r *http.Request, cert *x509.Certificate, node string, cause error) error {
	refusal, ok := s.refusalOf(r.Context(), cert)
	if !ok {
		return cause
	}
	if refusal.Newer {
		switch w, err := s.waitAgain(r, refusal, KeyHashOf(cert), node); {
		case err != nil:
			s.cfg.Log.Warn("a refused site cannot wait for approval", "site", refusal.Site, "err", err)
		case w.Site == refusal.Site:
			// Sites of every release renew on this error, and only a renewal brings the key for their secrets.
			return remedy.Wrap(fmt.Errorf("%w with its approval", ErrExpired), "the site renews it by itself; nothing is to be done")
		default:
			refusal.Waits = true
			cause = remedy.Wrap(fmt.Errorf("%w: it has no record of this key of site %s", ErrUnknown, refusal.Site),
				"run `atoll fleet site approve --site %s %s` where you manage the hub, or %s", refusal.Site, w.ID, remedy.Of(cause))
		}
	}
	if s.cfg.Refused != nil {
		s.cfg.Refused(r.Context(), refusal)
	}
	return cause
}

func (s *Service) waitAgain(r *http.Request, refusal Refusal, key, node string) (w Waiting, err error) {
	from, _, _ := net.SplitHostPort(r.RemoteAddr) // empty when the hub checks an open channel again
	if err := s.tidy(r.Context(), CodeOf(key), from); err != nil {
		return w, err
	}
	err = s.cfg.Store.ChangeWaiting(r.Context(), CodeOf(key), func(entry *Waiting) error {
		if entry.Key != "" && entry.Key != key {
			return errors.New("another key has the same code")
		}
		if entry.Seen = s.cfg.Now().UTC(); entry.Key == "" {
			entry.Since = entry.Seen
		}
		if node != "" {
			entry.Node, entry.From = cut(node), cut(from)
		}
		entry.Key, entry.Wish, entry.Certified = key, refusal.Site, true
		entry.Note = "has this hub's certificate of " + refusal.Issued.UTC().Format(time.RFC3339) + ": the hub was restored, or the site deleted"
		w = *entry
		return nil
	})
	return w, err
}

// readmit makes an approved key that of its site. For any other key it returns cause.
func (s *Service) readmit(ctx context.Context, cert *x509.Certificate, seal string, cause error) (wire.Enrolled, error) {
	refusal, ok := s.refusalOf(ctx, cert)
	if !ok || !refusal.Newer {
		return wire.Enrolled{}, cause
	}
	room, err := s.cfg.Store.Waiting(ctx)
	if err != nil {
		return wire.Enrolled{}, err
	}
	i := slices.IndexFunc(room, func(w Waiting) bool { return w.Key == KeyHashOf(cert) && w.Site == refusal.Site })
	if i < 0 {
		return wire.Enrolled{}, cause
	}
	request := &x509.CertificateRequest{
		RawSubjectPublicKeyInfo: cert.RawSubjectPublicKeyInfo, PublicKey: cert.PublicKey, Subject: pkix.Name{CommonName: seal},
	}
	approval := pass{by: "approved by " + room[i].By, labels: room[i].Labels, named: refusal.Issued, replaces: true}
	answer, err := s.certify(ctx, refusal.Site, request, approval)
	if err != nil {
		return wire.Enrolled{}, err
	}
	s.cfg.Revoked(refusal.Site, "a newer key of the site was approved")
	return answer, s.cfg.Store.DeleteWaiting(ctx, room[i].ID)
}
