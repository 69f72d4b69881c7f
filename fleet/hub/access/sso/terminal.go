package sso

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"filippo.io/age"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/route/httpjson"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	kindTerminal sites.Kind = "sso-terminal"
	codeFor                 = 10 * time.Minute
	codeLength              = 8
	codeLetters             = "BCDFGHJKLMNPQRSTVWXZ" // RFC 8628, 6.1: no words and no look-alikes
	// Anybody may ask for a code, so their number is limited.
	maxCodes           = 1000
	maxCodesPerAddress = 50
)

// terminal is an `atoll fleet login` that waits for its confirmation.
type terminal struct {
	Code    string    `json:"code"`
	From    string    `json:"from"`
	Created time.Time `json:"created"`
	// Recipient is the age public key of the terminal's secret. Grant is the ssoapi.Grant, encrypted to that key.
	Recipient string `json:"recipient"`
	Grant     []byte `json:"grant,omitempty"`
}

var errNoCode = errors.New("no terminal waits with this code")

func unknownCode() error {
	return remedy.Wrap(errNoCode, "check the code; it works once and for ten minutes, after which `atoll fleet login` prints a new one")
}

func newCode() string {
	var code []byte
	for len(code) < codeLength {
		var b [1]byte
		_, _ = rand.Read(b[:]) // never fails
		if i := int(b[0] % 32); i < len(codeLetters) {
			code = append(code, codeLetters[i])
		}
	}
	return string(code)
}

// parseCode accepts a code in either case, with or without its dash.
func parseCode(typed string) (string, bool) {
	code := strings.ToUpper(strings.NewReplacer("-", "", " ", "").Replace(typed))
	return code, len(code) == codeLength && strings.Trim(code, codeLetters) == ""
}

// Routes returns the terminal's side of a login. A nil Service answers that single sign-on is off.
func (s *Service) Routes() []route.Route {
	return []route.Route{{
		Pattern: "POST " + ssoapi.PathCodes, Name: "beginLogin",
		Summary: "Get a code that a user confirms in a browser with single sign-on",
		Caller:  route.Anyone(), Handler: route.Writes[ssoapi.Code](http.StatusCreated, s.serveCode),
	}, {
		Pattern: "POST " + ssoapi.PathToken, Name: "pollLogin", Summary: "Fetch the token of a confirmed code",
		Caller:  route.Peer("the holder of the code's secret"),
		Request: ssoapi.Code{}, Handler: route.Writes[ssoapi.Grant](http.StatusOK, s.serveToken),
		Disabled: s == nil,
	}}
}

func (s *Service) serveCode(w http.ResponseWriter, r *http.Request, _ user.Info) {
	if s == nil {
		httpjson.WriteProblem(w, http.StatusNotFound, remedy.Wrap(errors.New("no token is given, and this hub has no single sign-on"),
			"give --token or --token-file; an administrator creates one with `atoll fleet user create NAME`"))
		return
	}
	from, _, _ := net.SplitHostPort(r.RemoteAddr)
	room, err := s.roomForCode(r.Context(), from)
	if err == nil && !room {
		w.Header().Set("Retry-After", "60")
		httpjson.WriteProblem(w, http.StatusTooManyRequests, remedy.Wrap(errors.New("too many terminals wait for a confirmation"), "try again in a few minutes"))
		return
	}
	var secret *age.X25519Identity
	if err == nil {
		secret, err = age.GenerateX25519Identity()
	}
	code := newCode()
	if err == nil {
		err = s.cfg.Store.ChangeObject(r.Context(), kindTerminal, code, func(old []byte) ([]byte, error) {
			if old != nil {
				return nil, remedy.Wrap(errors.New("the code is in use"), "try again")
			}
			return format.Marshal(terminal{Code: code, From: from, Created: s.cfg.Now().UTC(), Recipient: secret.Recipient().String()})
		})
	}
	if err != nil {
		httpjson.WriteProblem(w, http.StatusInternalServerError, fmt.Errorf("create a code: %w", err))
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	httpjson.Write(w, http.StatusCreated, ssoapi.Code{
		Code: code[:4] + "-" + code[4:], Secret: secret.String(), URL: s.cfg.HubURL + "/ui/terminal", ValidSeconds: int(codeFor / time.Second),
	})
}

// roomForCode removes expired codes and applies the limits.
func (s *Service) roomForCode(ctx context.Context, from string) (bool, error) {
	bodies, err := s.cfg.Store.Objects(ctx, kindTerminal)
	if err != nil {
		return false, err
	}
	var all, near int
	for _, body := range bodies {
		t, err := decode[terminal](body)
		if err == nil && s.cfg.Now().Sub(t.Created) > codeFor {
			if err := s.cfg.Store.DeleteObject(ctx, kindTerminal, t.Code); err != nil && !errors.Is(err, sites.ErrNotFound) {
				return false, err
			}
			continue
		}
		all++
		if t.From == from {
			near++
		}
	}
	return all < maxCodes && near < maxCodesPerAddress, nil
}

func (s *Service) terminal(ctx context.Context, typed string) (terminal, error) {
	code, ok := parseCode(typed)
	if !ok {
		return terminal{}, unknownCode()
	}
	body, err := s.cfg.Store.Object(ctx, kindTerminal, code)
	if errors.Is(err, sites.ErrNotFound) {
		return terminal{}, unknownCode()
	}
	if err != nil {
		return terminal{}, fmt.Errorf("look up the code: %w", err)
	}
	t, err := decode[terminal](body)
	if err == nil && s.cfg.Now().Sub(t.Created) > codeFor {
		err = unknownCode()
	}
	return t, err
}

// Terminal describes the terminal with a code to the user of a login's token. With confirm, the terminal also gets a
// token of that login. It shares the login because some providers keep only one refresh token per user and client.
func (s *Service) Terminal(ctx context.Context, token, code string, confirm bool) (ssoapi.Terminal, error) {
	if !IsToken(token) {
		return ssoapi.Terminal{}, remedy.Wrap(errors.New("this browser is signed in with a local token"), "sign out, and sign in with single sign-on")
	}
	l, key, err := s.open(ctx, token)
	if err != nil {
		return ssoapi.Terminal{}, err
	}
	t, err := s.terminal(ctx, code)
	if err == nil && t.Grant != nil {
		err = unknownCode()
	}
	if err == nil && confirm {
		err = s.confirm(ctx, l, key, t)
	}
	return ssoapi.Terminal{From: t.From, Since: t.Created, Expires: l.Expires}, err
}

func (s *Service) confirm(ctx context.Context, l login, key string, t terminal) error {
	grant := ssoapi.Grant{Expires: l.Expires}
	err := s.change(ctx, l.ID, func(l *login) error {
		if len(l.Keys) >= maxTokens {
			return remedy.Wrap(fmt.Errorf("this login already has %d tokens", maxTokens), "sign out, and sign in again")
		}
		grant.Token = l.addToken(key)
		return nil
	})
	if err != nil {
		return err
	}
	if t.Grant, err = encryptGrant(t.Recipient, grant); err != nil {
		return err
	}
	err = s.cfg.Store.ChangeObject(ctx, kindTerminal, t.Code, func(old []byte) ([]byte, error) {
		if now, err := decode[terminal](old); err != nil || now.Grant != nil || now.Recipient != t.Recipient {
			return nil, unknownCode()
		}
		return format.Marshal(t)
	})
	if err == nil {
		s.cfg.Audit("sso.terminal", l.User, "login", l.ID, "from", t.From)
	}
	return err
}

func encryptGrant(recipient string, grant ssoapi.Grant) ([]byte, error) {
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, err
	}
	plain, err := format.Marshal(grant)
	if err != nil {
		return nil, err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return sealed.Bytes(), err
}

// serveToken answers a terminal's poll. The grant stays until the code expires, so a lost response can be fetched again.
func (s *Service) serveToken(w http.ResponseWriter, r *http.Request, _ user.Info) {
	var poll ssoapi.Code
	if err := httpjson.Read(r, &poll); err != nil {
		httpjson.WriteProblem(w, http.StatusBadRequest, err)
		return
	}
	grant, err := s.collect(r.Context(), poll)
	switch {
	case errors.Is(err, errNoCode):
		httpjson.Write(w, http.StatusOK, ssoapi.Grant{Expired: true})
	case err != nil:
		httpjson.WriteProblem(w, http.StatusInternalServerError, err)
	default:
		w.Header().Set("Cache-Control", "no-store")
		httpjson.Write(w, http.StatusOK, grant)
	}
}

func (s *Service) collect(ctx context.Context, poll ssoapi.Code) (ssoapi.Grant, error) {
	t, err := s.terminal(ctx, poll.Code)
	if err != nil {
		return ssoapi.Grant{}, err
	}
	secret, err := age.ParseX25519Identity(poll.Secret)
	if err != nil || secret.Recipient().String() != t.Recipient {
		return ssoapi.Grant{}, unknownCode()
	}
	if t.Grant == nil {
		return ssoapi.Grant{}, nil
	}
	r, err := age.Decrypt(bytes.NewReader(t.Grant), secret)
	if err != nil {
		return ssoapi.Grant{}, fmt.Errorf("decrypt the token: %w", err)
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return ssoapi.Grant{}, fmt.Errorf("decrypt the token: %w", err)
	}
	return decode[ssoapi.Grant](plain)
}
