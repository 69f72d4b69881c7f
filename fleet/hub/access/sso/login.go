package sso

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	kindLogin   sites.Kind       = "sso-login"
	format      versioned.Format = 1
	tokenPrefix                  = ssoapi.TokenPrefix
	idLength                     = 12
	maxTokens                    = 20 // of one login
)

// Store is the part of sites.Store that holds logins and terminal codes.
type Store interface {
	Object(ctx context.Context, kind sites.Kind, name string) ([]byte, error)
	Objects(ctx context.Context, kind sites.Kind) ([][]byte, error)
	ChangeObject(ctx context.Context, kind sites.Kind, name string, change func(old []byte) ([]byte, error)) error
	DeleteObject(ctx context.Context, kind sites.Kind, name string) error
}

// login is one sign-in at the provider.
type login struct {
	Identity
	ID      string    `json:"id"`
	Issuer  string    `json:"issuer"`
	Subject string    `json:"subject"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires"`
	// RefreshToken is encrypted with the login's key. Keys holds that key once per token, encrypted with the token.
	RefreshToken []byte   `json:"refreshToken"`
	Keys         [][]byte `json:"keys"`
	// Confirmed is when the provider last described the user.
	Confirmed time.Time `json:"confirmed"`
	// BusyUntil reserves the refresh token for one request. Providers end a login whose refresh token is used twice.
	BusyUntil time.Time `json:"busyUntil,omitzero"`
	// Failed is when a recheck last failed, and Problem why.
	Failed  time.Time `json:"failed,omitzero"`
	Problem string    `json:"problem,omitempty"`
}

// IsToken reports whether a text has the form of a login's token.
func IsToken(text string) bool { return strings.HasPrefix(text, tokenPrefix) }

func errEnded() error {
	return remedy.Wrap(fmt.Errorf("%w: the login has expired or was ended", sites.ErrBadToken), "log in again: atoll fleet login URL")
}

func sealer(secret string) cipher.AEAD {
	key := sha256.Sum256([]byte(secret)) // every secret here has at least 128 random bits
	block, _ := aes.NewCipher(key[:])    // fails only for another key size
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

func seal(secret, text string) []byte { return sealer(secret).Seal(nil, nil, []byte(text), nil) }

func unseal(secret string, sealed []byte) (string, bool) {
	text, err := sealer(secret).Open(nil, nil, sealed, nil)
	return string(text), err == nil
}

// addToken returns a new token that unlocks the login's key.
func (l *login) addToken(key string) string {
	token := tokenPrefix + l.ID + "_" + strings.ToLower(rand.Text())
	l.Keys = append(l.Keys, seal(token, key))
	return token
}

// unlock returns the login's key and the token's index, or -1 for a wrong token.
func (l *login) unlock(token string) (key string, index int) {
	for i, sealed := range l.Keys {
		if key, ok := unseal(token, sealed); ok {
			return key, i
		}
	}
	return "", -1
}

func decode[T any](body []byte) (T, error) {
	var record T
	if err := format.Check("a record of single sign-on", body); err != nil {
		return record, err
	}
	err := json.Unmarshal(body, &record)
	return record, err
}

func validID(id string) bool {
	return len(id) == idLength && strings.Trim(id, "abcdefghijklmnopqrstuvwxyz234567") == ""
}

// open returns a token's login and its key. Errors: sites.ErrBadToken.
func (s *Service) open(ctx context.Context, token string) (login, string, error) {
	id, _, _ := strings.Cut(strings.TrimPrefix(token, tokenPrefix), "_")
	if !IsToken(token) || !validID(id) {
		return login{}, "", errEnded()
	}
	body, err := s.cfg.Store.Object(ctx, kindLogin, id)
	if errors.Is(err, sites.ErrNotFound) {
		return login{}, "", errEnded()
	}
	if err != nil {
		return login{}, "", fmt.Errorf("look up a login: %w", err)
	}
	l, err := decode[login](body)
	if err != nil {
		return login{}, "", fmt.Errorf("read login %s: %w", id, err)
	}
	key, index := l.unlock(token)
	if index < 0 || l.Issuer != s.cfg.Issuer || !s.cfg.Now().Before(l.Expires) {
		return login{}, "", errEnded()
	}
	return l, key, nil
}

// change edits a stored login in one transaction. It never brings a deleted login back.
func (s *Service) change(ctx context.Context, id string, edit func(*login) error) error {
	return s.cfg.Store.ChangeObject(ctx, kindLogin, id, func(old []byte) ([]byte, error) {
		if old == nil {
			return nil, errEnded()
		}
		l, err := decode[login](old)
		if err == nil {
			err = edit(&l)
		}
		if err != nil {
			return nil, err
		}
		return format.Marshal(l)
	})
}

// create stores a new login and returns its first token.
func (s *Service) create(ctx context.Context, who Identity, a answer) (string, error) {
	now, key := s.cfg.Now().UTC(), rand.Text()
	l := login{
		Identity: who, ID: strings.ToLower(rand.Text()[:idLength]), Issuer: s.cfg.Issuer, Subject: a.claims.text("sub"),
		Created: now, Expires: now.Add(s.cfg.Lifetime), Confirmed: now, RefreshToken: seal(key, a.refreshToken),
	}
	token := l.addToken(key)
	if err := s.cfg.Store.ChangeObject(ctx, kindLogin, l.ID, func([]byte) ([]byte, error) { return format.Marshal(l) }); err != nil {
		return "", fmt.Errorf("store the login: %w", err)
	}
	s.cfg.Audit("sso.login", who.User, "login", l.ID, "subject", l.Subject, "groups", strings.Join(who.Groups, ","))
	return token, nil
}

// SignOut ends one token, and the login with its last token. Any other text is ignored.
func (s *Service) SignOut(ctx context.Context, token string) error {
	l, _, err := s.open(ctx, token)
	var last bool
	if err == nil {
		err = s.change(ctx, l.ID, func(l *login) error {
			if _, i := l.unlock(token); i >= 0 {
				l.Keys = slices.Delete(l.Keys, i, i+1)
			}
			last = len(l.Keys) == 0
			return nil
		})
	}
	if err == nil {
		s.cfg.Audit("sso.logout", l.User, "login", l.ID)
	}
	if err == nil && last {
		err = s.Delete(ctx, l.ID)
	}
	if errors.Is(err, sites.ErrBadToken) || errors.Is(err, sites.ErrNotFound) {
		return nil
	}
	return err
}

// Delete ends a login with all its tokens. Errors: sites.ErrNotFound.
func (s *Service) Delete(ctx context.Context, id string) error {
	return s.cfg.Store.DeleteObject(ctx, kindLogin, id)
}

func (s *Service) logins(ctx context.Context) ([]login, error) {
	bodies, err := s.cfg.Store.Objects(ctx, kindLogin)
	if err != nil {
		return nil, err
	}
	all := make([]login, len(bodies))
	for i, body := range bodies {
		if all[i], err = decode[login](body); err != nil {
			return nil, fmt.Errorf("read a login: %w", err)
		}
	}
	return all, nil
}

// List describes the logins that have not expired, oldest first, in the form of user tokens.
func (s *Service) List(ctx context.Context) ([]sites.UserToken, error) {
	all, err := s.logins(ctx)
	var out []sites.UserToken
	for _, l := range all {
		if s.cfg.Now().Before(l.Expires) {
			out = append(out, sites.UserToken{ID: l.ID, User: l.User, Groups: l.Groups, Note: "single sign-on", Created: l.Created, Expires: l.Expires})
		}
	}
	slices.SortFunc(out, func(a, b sites.UserToken) int { return a.Created.Compare(b.Created) })
	return out, err
}

func (s *Service) removeExpired(ctx context.Context) error {
	all, err := s.logins(ctx)
	for _, l := range all {
		if s.cfg.Now().Before(l.Expires) {
			continue
		}
		if err := s.Delete(ctx, l.ID); err != nil && !errors.Is(err, sites.ErrNotFound) {
			return err
		}
	}
	return err
}
