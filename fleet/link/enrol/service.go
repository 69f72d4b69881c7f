package enrol

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/remedy"
)

// Config is what the hub's side needs.
type Config struct {
	Store     Store
	Authority *Authority
	Keys      func() []wire.PublicKey // that sign desired states
	Roots     []byte                  // by which sites know the hub, PEM; empty: those of their machines
	Nonces    *proof.Nonces
	// Enrolled is told before a site gets its first certificate: it makes the site's row. An error refuses the site. named tells that a
	// person has let in this very site, not just any of a group.
	Enrolled func(ctx context.Context, site string, named bool, labels map[string]string) error
	// Revoked is told after a key was revoked: it closes the channel.
	Revoked func(site, reason string)
	Now     func() time.Time
	Log     *slog.Logger

	// SigningKey signs the answers to servers' check-ins, and CheckedIn is called after each is stored. Rekeys need both.
	SigningKey func() ed25519.PrivateKey
	CheckedIn  func(ctx context.Context, node string, before, after Site) error

	// Refused is told of each attempt to open a channel with another key than the site's. It may be nil.
	Refused func(context.Context, Refusal)

	KeyChange KeyChange
}

// Service is the hub's side: the http.Handler of wire.PathEnrol, PathRenew and PathTrust, and what people do to sites.
type Service struct{ cfg Config }

const (
	maxRequest   = 32 << 10
	maxWaiting   = 200
	maxNear      = 50              // of them from one network; a balancer that ends TLS is one, too
	waitingFor   = 24 * time.Hour  // without being seen
	silentFor    = 5 * time.Minute // the same in a full room
	retryWaiting = 10              // seconds
)

// NewService returns the service.
func NewService(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Nonces == nil {
		cfg.Nonces = proof.NewNonces(nil)
	}
	if cfg.Enrolled == nil {
		cfg.Enrolled = func(context.Context, string, bool, map[string]string) error { return nil }
	}
	if cfg.Revoked == nil {
		cfg.Revoked = func(string, string) {}
	}
	return &Service{cfg}
}

// ServeHTTP implements http.Handler.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 20*time.Second)
	defer cancel()
	r = r.WithContext(ctx)
	var answer wire.Enrolled
	var err error
	switch {
	case r.URL.Path == wire.PathTrust && r.Method == http.MethodGet:
		answer = wire.Enrolled{}
		w.Header().Set(wire.HeaderNonce, s.cfg.Nonces.New())
	case r.URL.Path == wire.PathEnrol && r.Method == http.MethodPost:
		answer, err = s.enrol(r)
	case r.URL.Path == wire.PathRenew && r.Method == http.MethodPost:
		answer, err = s.renew(r)
	case r.URL.Path == siterekey.Path && r.Method == http.MethodPost && s.cfg.SigningKey != nil && s.cfg.CheckedIn != nil:
		s.serveCheckIn(w, r)
		return
	default:
		http.NotFound(w, r)
		return
	}
	if err != nil {
		s.refuse(w, r, err)
		return
	}
	answer.Keys, answer.Roots, answer.Time = s.cfg.Keys(), s.rootsFor(r), s.cfg.Now().UTC()
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer)
}

// errBad is an error of whoever asks.
type errBad struct{ error }

func (s *Service) refuse(w http.ResponseWriter, r *http.Request, err error) {
	status := http.StatusInternalServerError
	var bad errBad
	switch {
	case errors.As(err, &bad):
		status = http.StatusBadRequest
	case errors.Is(err, ErrToken), errors.Is(err, ErrRevoked), errors.Is(err, ErrUnknown):
		status = http.StatusForbidden
	}
	s.cfg.Log.Warn("a site was refused", "path", r.URL.Path, "from", r.RemoteAddr, "err", err)
	p := wire.Problem{Status: status, Detail: err.Error(), Remedy: remedy.Of(err)}
	if status == http.StatusInternalServerError {
		p = wire.Problem{Status: status, Detail: "the hub could not do it now"}
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(p)
}

func (s *Service) enrol(r *http.Request) (wire.Enrolled, error) {
	var q wire.EnrolRequest
	if err := wire.Decode(r.Body, maxRequest, &q); err != nil {
		return wire.Enrolled{}, errBad{fmt.Errorf("read the request: %w", err)}
	}
	csr, err := parseRequest(q.CSR)
	if err != nil {
		return wire.Enrolled{}, errBad{err}
	}
	if q.Token == "" {
		return s.wait(r, q, csr, Token{})
	}
	id, secret, _, err := ParseToken(q.Token)
	if err != nil {
		return wire.Enrolled{}, err
	}
	key := KeyHash(csr.RawSubjectPublicKeyInfo)
	var site string
	var p pass
	var shown Token
	booked := false
	err = s.cfg.Store.ChangeToken(r.Context(), id, func(t *Token) (err error) {
		before := len(t.Uses)
		shown = *t
		site, err = t.admit(secret, key, q.Site, s.cfg.Now())
		p, booked = pass{by: id, labels: t.Labels}, len(t.Uses) > before
		if t.Site != "" {
			p.named, p.replaces = t.Created, t.Replaces
		}
		return err
	})
	if errors.Is(err, ErrNotFound) && q.Made { // nobody has given the site a token for this hub
		return s.wait(r, q, csr, Token{})
	}
	if errors.Is(err, ErrNotFound) {
		return wire.Enrolled{}, remedy.Wrap(ErrToken, "make one with `atoll fleet site add` or `atoll fleet token create`")
	}
	if errors.Is(err, errEnded) {
		return s.wait(r, q, csr, shown)
	}
	if err != nil {
		return wire.Enrolled{}, err
	}
	answer, err := s.certify(r.Context(), site, csr, p)
	if booked && errors.Is(err, ErrToken) { // a name that was not free: the box may try another one with the same token
		err = errors.Join(err, s.cfg.Store.ChangeToken(r.Context(), id, func(t *Token) error {
			t.Uses = slices.DeleteFunc(t.Uses, func(u Use) bool { return u.Key == key })
			return nil
		}))
	}
	return answer, err
}

// pass is what lets a key in.
type pass struct {
	by     string // a token, or a person
	labels map[string]string
	named  time.Time // when a person said that this very site may come; zero: a token of a group lets it in

	replaces bool // see Token.Replaces
}

// certify makes a key that of a site. A site that has a key keeps it until that is revoked.
func (s *Service) certify(ctx context.Context, site string, csr *x509.CertificateRequest, p pass) (wire.Enrolled, error) {
	key := KeyHash(csr.RawSubjectPublicKeyInfo)
	if known, err := s.cfg.Store.Site(ctx, site); err == nil {
		if err := replaceable(known, key, p); err != nil {
			return wire.Enrolled{}, err
		}
	} else if !errors.Is(err, ErrNotFound) {
		return wire.Enrolled{}, err
	}
	if err := s.cfg.Enrolled(ctx, site, !p.named.IsZero(), p.labels); err != nil {
		return wire.Enrolled{}, err
	}
	der, notAfter, err := s.cfg.Authority.issue(site, s.cfg.KeyChange.Mark, csr.PublicKey, s.cfg.Now())
	if err != nil {
		return wire.Enrolled{}, fmt.Errorf("certify site %s: %w", site, err)
	}
	now := s.cfg.Now().UTC()
	err = s.cfg.Store.ChangeSite(ctx, site, func(known *Site) error {
		if err := replaceable(*known, key, p); err != nil {
			return err
		}
		if known.Key != key { // with the same key and its token, a thief could otherwise erase the node keys
			known.Rekey = nil
		}
		*known = Site{Name: site, Key: key, Seal: csr.Subject.CommonName, Token: p.by, Enrolled: now, Renewed: now, NotAfter: notAfter, Rekey: known.Rekey}
		return nil
	})
	if err != nil {
		return wire.Enrolled{}, err
	}
	s.cfg.Log.Info("site enrolled", "site", site, "key", key[:16], "by", p.by)
	return wire.Enrolled{Site: site, Certificate: der}, nil
}

// replaceable says whether a key may become that of a site. A revoked one comes back only when a person has named it since: whoever stole a
// box has the token that its installer saved, and would be the site again, with its secrets.
func replaceable(known Site, key string, p pass) error {
	if known.Key == key {
		if !known.Revoked.IsZero() {
			return ErrRevoked // the site makes another one
		}
		return nil
	}
	switch {
	case known.Key == "", !known.Revoked.IsZero() && p.named.After(known.Revoked):
		return nil
	case known.Revoked.IsZero() && p.replaces && p.named.After(known.Enrolled):
		return nil
	case !known.Revoked.IsZero():
		return OwnToken(known.Name, "was revoked on "+known.Revoked.UTC().Format(time.DateTime)+" and needs one of its own, made since")
	}
	return remedy.Wrap(fmt.Errorf("%w: site %s has enrolled before with another key", ErrToken, known.Name),
		"if the shop was rebuilt, run `atoll fleet site restore %[1]s`, or revoke its former key first: `atoll fleet site revoke --keep-token %[1]s`", known.Name)
}

// OwnToken refuses a token that does not name a site which needs one that does. why goes on after "which".
func OwnToken(site, why string) error {
	return enrolAgain(fmt.Errorf("%w for site %s, which %s", ErrToken, site, why), site)
}

// enrolAgain adds to an error how a site that has lost its identity gets another.
func enrolAgain(err error, site string) error {
	return remedy.Wrap(err, "make a token with `atoll fleet token create --site %s --servers 0`, and start the nodes of the site with it as ATOLL_HUB_TOKEN", site)
}

// wait puts a site without a token, or with one that has ended, into the waiting room, or lets it in when somebody has approved it.
func (s *Service) wait(r *http.Request, q wire.EnrolRequest, csr *x509.CertificateRequest, ended Token) (wire.Enrolled, error) {
	ctx := r.Context()
	key := KeyHash(csr.RawSubjectPublicKeyInfo)
	code := CodeOf(key)
	from, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		from = r.RemoteAddr
	}
	if err := s.tidy(ctx, code, from); err != nil {
		return wire.Enrolled{}, err
	}
	var w Waiting
	err = s.cfg.Store.ChangeWaiting(ctx, code, func(now *Waiting) error {
		if now.Key != "" && now.Key != key {
			return fmt.Errorf("%w: another key has the same code", ErrUnknown)
		}
		if now.Key == "" {
			now.Since = s.cfg.Now().UTC()
		}
		now.Key, now.Wish, now.Node, now.From, now.Seen = key, cut(q.Site), cut(q.Node), cut(from), s.cfg.Now().UTC()
		now.Hardware = cut(q.Hardware)
		if ended.ID != "" && now.Site == "" {
			now.Labels, now.Note = ended.Labels, fmt.Sprintf("has token %s, which ended when %s was revoked", ended.ID, ended.EndedBy)
		}
		w = *now
		return nil
	})
	if err != nil {
		return wire.Enrolled{}, err
	}
	if w.Site == "" || w.Certified { // see readmit
		return wire.Enrolled{Waiting: true, Code: code, Retry: retryWaiting}, nil
	}
	// Whoever approved has compared the code of this very key: it is good whenever that was.
	answer, err := s.certify(ctx, w.Site, csr, pass{by: "approved by " + w.By, labels: w.Labels, named: s.cfg.Now()})
	if err != nil {
		return wire.Enrolled{}, err
	}
	return answer, s.cfg.Store.DeleteWaiting(ctx, code)
}

func cut(text string) string { text = wire.OneLine(text); return text[:min(len(text), 100)] }

// tidy keeps the waiting room small: those who left go, and when it is full, or many of it come from one network, nobody new is let in. Who waits asks
// again within a minute; in a full room, whoever does not has left.
func (s *Service) tidy(ctx context.Context, code, from string) error {
	all, err := s.cfg.Store.Waiting(ctx)
	if err != nil {
		return err
	}
	patience := waitingFor
	if len(all) >= maxWaiting {
		patience = silentFor
	}
	left, near := 0, 0
	for _, w := range all {
		if w.ID == code {
			return nil
		}
		if w.Site == "" && s.cfg.Now().Sub(w.Seen) > patience {
			if err := s.cfg.Store.DeleteWaiting(ctx, w.ID); err != nil {
				return err
			}
			continue
		}
		left++
		if networkOf(w.From) == networkOf(from) {
			near++
		}
	}
	switch {
	case left >= maxWaiting:
		return remedy.Wrap(errBad{fmt.Errorf("%d sites wait already", left)}, "approve them with `atoll fleet site approve`, or enrol with a token")
	case near >= maxNear:
		return remedy.Wrap(errBad{fmt.Errorf("%d sites wait already that come from the network of %s", near, from)}, "approve them with `atoll fleet site approve`, or enrol with a token")
	}
	return nil
}

// networkOf is what one subscriber of a provider has: an address, or 64 bits of one of IPv6.
func networkOf(address string) string {
	a, err := netip.ParseAddr(address)
	if err != nil || a.Unmap().Is4() {
		return address
	}
	p, _ := a.Prefix(64)
	return p.String()
}

func (s *Service) renew(r *http.Request) (wire.Enrolled, error) {
	var q wire.RenewRequest
	if err := wire.Decode(r.Body, maxRequest, &q); err != nil {
		return wire.Enrolled{}, errBad{fmt.Errorf("read the request: %w", err)}
	}
	cert, err := x509.ParseCertificate(q.Certificate)
	if err != nil {
		return wire.Enrolled{}, errBad{fmt.Errorf("read the certificate: %w", err)}
	}
	if !s.cfg.Nonces.Take(q.Nonce) {
		return wire.Enrolled{}, errBad{errors.New("the nonce is not one of this hub, or old, or used")}
	}
	if err := proof.Verify(cert, wire.RenewText(q.Nonce, q.Certificate, q.Seal), q.Signature); err != nil {
		return wire.Enrolled{}, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	if _, err := age.ParseX25519Recipient(q.Seal); err != nil {
		return wire.Enrolled{}, errBad{fmt.Errorf("read the key for secrets: %w", err)}
	}
	site, err := s.known(r.Context(), cert)
	if err != nil {
		return s.readmit(r.Context(), cert, q.Seal, err)
	}
	der, notAfter, err := s.cfg.Authority.issue(site, s.cfg.KeyChange.Mark, cert.PublicKey, s.cfg.Now())
	if err != nil {
		return wire.Enrolled{}, fmt.Errorf("certify site %s: %w", site, err)
	}
	err = s.cfg.Store.ChangeSite(r.Context(), site, func(known *Site) error {
		if err := current(*known, cert); err != nil {
			return err
		}
		known.Renewed, known.NotAfter, known.Seal = s.cfg.Now().UTC(), notAfter, q.Seal
		return nil
	})
	return wire.Enrolled{Site: site, Certificate: der}, err
}

// known finds the site of a certificate, whatever its dates.
func (s *Service) known(ctx context.Context, cert *x509.Certificate) (string, error) {
	name, err := s.signed(cert)
	if err != nil {
		return "", err
	}
	site, err := s.cfg.Store.Site(ctx, name)
	if errors.Is(err, ErrNotFound) {
		return "", enrolAgain(fmt.Errorf("%w: there is no site %s", ErrUnknown, name), name)
	}
	if err != nil {
		return "", err
	}
	return name, current(site, cert)
}

func current(site Site, cert *x509.Certificate) error {
	switch {
	case site.Key != KeyHashOf(cert):
		return enrolAgain(fmt.Errorf("%w: site %s has another key now", ErrUnknown, site.Name), site.Name)
	case site.Rekey.Open():
		return remedy.Wrap(fmt.Errorf("%w for a rekey", ErrRevoked), "the remaining servers connect by themselves; `atoll fleet site show %s` has the progress", site.Name)
	case !site.Revoked.IsZero():
		return enrolAgain(fmt.Errorf("%w on %s: %s", ErrRevoked, site.Revoked.UTC().Format(time.DateTime), site.Reason), site.Name)
	}
	return nil
}

// Authenticate decides who opens a channel. It fits channel.ListenerConfig. Errors: ErrUnknown, ErrRevoked, ErrExpired.
func (s *Service) Authenticate(r *http.Request, leaf *x509.Certificate, hello wire.Hello) (string, error) {
	site, err := s.known(r.Context(), leaf)
	if err != nil {
		return "", s.turnAway(r, leaf, hello.Node, err)
	}
	if s.cfg.Now().After(leaf.NotAfter) {
		return "", remedy.Wrap(fmt.Errorf("%w on %s", ErrExpired, leaf.NotAfter.UTC().Format(time.DateTime)), "the site renews it by itself; nothing is to be done")
	}
	return site, nil
}

// CreateToken makes a token and returns its text, which is kept nowhere.
func (s *Service) CreateToken(ctx context.Context, spec TokenSpec) (Token, string, error) {
	if spec.Roots == nil {
		spec.Roots = s.tokenRoots()
	}
	t, text, err := NewToken(spec, s.cfg.Now())
	if err != nil {
		return Token{}, "", err
	}
	t.HubKeys = s.cfg.KeyChange.Mark
	return t, text, s.cfg.Store.PutToken(ctx, t)
}

// Approve lets a site out of the waiting room. code is what the site shows; site its name.
func (s *Service) Approve(ctx context.Context, code, site, by string, labels map[string]string) error {
	if !wire.ValidName(site) {
		return remedy.Wrap(fmt.Errorf("%q is not the name of a site", site), "use lower-case letters, digits and dashes, such as store-0421")
	}
	code = strings.ToLower(strings.TrimSpace(code))
	return s.cfg.Store.ChangeWaiting(ctx, code, func(w *Waiting) error {
		if w.Key == "" {
			return remedy.Wrap(fmt.Errorf("nobody waits with the code %q: %w", code, ErrNotFound), "list who waits with `atoll fleet site waiting`")
		}
		if w.Certified && w.Wish != site {
			return remedy.Wrap(fmt.Errorf("the caller with the code %s has a certificate of site %s", code, w.Wish), "approve it with --site %s", w.Wish)
		}
		all := map[string]string{}
		maps.Copy(all, w.Labels)
		maps.Copy(all, labels)
		w.Site, w.By, w.Labels = site, by, all
		return nil
	})
}

// Revoke puts the key of a site out, and closes its channel. The token of a group with which the site came ends too, because its boxes have it,
// unless keepToken says that they are in good hands. ended is that token, with all that it has let in; nil when there is none.
func (s *Service) Revoke(ctx context.Context, site, reason string, keepToken bool) (ended *Token, err error) {
	known, err := s.cfg.Store.Site(ctx, site)
	if errors.Is(err, ErrNotFound) {
		return nil, remedy.Wrap(fmt.Errorf("site %s has not enrolled: %w", site, ErrNotFound), "list the sites with `atoll fleet site list`")
	}
	if err == nil && !keepToken { // first: what fails in between is done again
		ended, err = s.endToken(ctx, known)
	}
	if err != nil {
		return nil, err
	}
	err = s.cfg.Store.ChangeSite(ctx, site, func(known *Site) error {
		if known.Revoked.IsZero() {
			known.Revoked, known.Reason = s.cfg.Now().UTC(), wire.OneLine(reason)
		}
		if known.Rekey != nil { // an earlier order must not undo this revocation
			known.Rekey = known.Rekey.Clone()
			known.Rekey.Order = nil
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.cfg.Revoked(site, "revoked: "+wire.OneLine(reason))
	return ended, nil
}

// endToken ends the token with which a site came, if it is that of a group: one of a single site is used up.
func (s *Service) endToken(ctx context.Context, site Site) (ended *Token, err error) {
	err = s.cfg.Store.ChangeToken(ctx, site.Token, func(t *Token) error {
		if t.Site != "" {
			return nil
		}
		if t.Ended.IsZero() {
			t.Ended, t.EndedBy = s.cfg.Now().UTC(), site.Name
		}
		now := *t
		ended = &now
		return nil
	})
	if errors.Is(err, ErrNotFound) { // deleted, or a person has let the site in
		return nil, nil
	}
	return ended, err
}
