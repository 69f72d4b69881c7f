package enrol

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// KeyChange is what the service needs once a hub has begun to replace its keys. It is zero for any other hub.
//
// A site stores its certificate together with the CAs and signing keys of the same answer. A certificate that carries
// Mark therefore proves which of those the site trusts, whatever the site's version.
type KeyChange struct {
	// Mark names the CAs and signing keys that the hub publishes.
	Mark string
	// OtherAuthority and OtherKey are the site CA and the signing key that are valid besides those in use: the new ones
	// before the switch, and the old ones after it. They are nil once the change is finished.
	OtherAuthority *Authority
	OtherKey       ed25519.PrivateKey
	// OldRoots is Config.Roots as tokens from before the change pin it; empty once the change is finished.
	OldRoots []byte
	// Switched is set when the hub serves with the new CA.
	Switched bool
	// Retired are the hub's former CAs, which sites must no longer trust.
	Retired []*x509.Certificate
}

// markOf returns the KeyChange.Mark in a site's certificate, or "".
func markOf(cert *x509.Certificate) string {
	if len(cert.Subject.OrganizationalUnit) != 1 {
		return ""
	}
	return cert.Subject.OrganizationalUnit[0]
}

// issuerOf returns the CA that has signed a site's certificate, if any has.
func (s *Service) issuerOf(cert *x509.Certificate) *Authority {
	if other := s.cfg.KeyChange.OtherAuthority; other != nil && cert.CheckSignatureFrom(other.cert) == nil {
		return other
	}
	return s.cfg.Authority
}

// signed is Authority.signed for all CAs that are valid.
func (s *Service) signed(cert *x509.Certificate) (site string, err error) {
	site, err = s.issuerOf(cert).signed(cert)
	if name := cert.Subject.CommonName; err != nil && s.cfg.KeyChange.Mark != "" && wire.ValidName(name) {
		return "", remedy.Wrap(fmt.Errorf("%w: the hub has replaced its keys, and none of its CAs has signed this certificate", err),
			"run `atoll fleet site revoke --keep-token %s`; then %s", name, remedy.Of(enrolAgain(err, name)))
	}
	return site, err
}

// SigningKeyFor returns the key that the holder of cert pins: current, or the other key of a KeyChange. It is for answers
// to sites that cannot renew first, such as one that is revoked for a rekey.
func (s *Service) SigningKeyFor(cert *x509.Certificate, current ed25519.PrivateKey) ed25519.PrivateKey {
	if s.issuerOf(cert) != s.cfg.Authority {
		return s.cfg.KeyChange.OtherKey
	}
	return current
}

// rootsFor returns the CAs for the answer to a request.
func (s *Service) rootsFor(r *http.Request) []byte {
	change := s.cfg.KeyChange
	switch {
	case r.URL.Path != wire.PathTrust:
		return slices.Concat(s.cfg.Roots, encodeRetired(change.Retired))
	case len(change.OldRoots) > 0 && r.URL.Query().Get(queryPin) != Pin(s.cfg.Roots):
		return change.OldRoots // older nodes cannot say which CAs their token pins
	}
	return s.cfg.Roots
}

// tokenRoots returns the CAs that a new token pins.
func (s *Service) tokenRoots() []byte {
	if change := s.cfg.KeyChange; len(change.OldRoots) > 0 && !change.Switched {
		return bytes.Clone(change.OldRoots)
	}
	return s.cfg.Roots
}

// AuthenticateAgent is Authenticate for a site's fleet agent. It also makes a site renew that lacks the hub's present
// keys, and records which keys the site has. A server without quorum cannot renew, so its channels use Authenticate.
func (s *Service) AuthenticateAgent(r *http.Request, leaf *x509.Certificate, hello wire.Hello) (string, error) {
	name, err := s.Authenticate(r, leaf, hello)
	if err != nil || s.cfg.KeyChange.Mark == "" {
		return name, err
	}
	mark := markOf(leaf)
	// Also after the finish, since a site that was left behind may have enrolled again. The read spares most a write.
	if known, err := s.cfg.Store.Site(r.Context(), name); err != nil || known.HubKeys != mark {
		err = s.cfg.Store.ChangeSite(r.Context(), name, func(known *Site) error {
			if known.HubKeys == mark || known.Key != KeyHashOf(leaf) {
				return errUnchanged
			}
			known.HubKeys = mark // also an earlier one, as after the restore of a snapshot
			return nil
		})
		if err != nil && !errors.Is(err, errUnchanged) {
			return "", fmt.Errorf("record which keys of the hub site %s has: %w", name, err)
		}
	}
	if mark != s.cfg.KeyChange.Mark {
		// Sites of every release renew on this error.
		return "", remedy.Wrap(fmt.Errorf("%w with the change of the hub's keys", ErrExpired), "the site renews it by itself; nothing is to be done")
	}
	return name, nil
}

var errUnchanged = errors.New("unchanged")
