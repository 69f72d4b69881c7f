// Package sso signs people in at an OpenID Connect provider and gives them tokens of the hub.
//
// The hub is the provider's only client. A sign-in in a browser (browser.go) creates a login: the user's name and
// groups, and the provider's refresh token. A login has one token for the browser and one for each terminal that was
// confirmed in that browser (terminal.go).
//
// The refresh token is encrypted with a key that only those tokens unlock, so neither the database nor a backup of the
// hub reveals it. The hub therefore asks the provider when a token is used, not in the background (check.go).
//
// All state is in the sites database or in the browser's cookie: any replica can continue what another began.
package sso

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
)

// Prefix starts every user and group name that comes from the provider. It keeps them apart from local names, and from
// system:masters.
const Prefix = "sso:"

// CallbackPath is the path of the redirect URI.
const CallbackPath = "/ui/sso/callback"

// Settings are what an administrator configures.
type Settings struct {
	Issuer, ClientID string
	ClientSecretFile string   // read at each use, so that the secret can be rotated; empty for a public client
	Roots            []byte   // CAs of the provider in PEM; empty: the system's
	Scopes           []string // besides openid; empty: those of defaultScopes that the provider announces
	Prompt           string   // the parameter prompt of authorization requests; empty: none
	UsernameClaim    string
	GroupsClaim      string        // empty: the provider's groups are not used
	Recheck          time.Duration // how long the provider's last answer is trusted
	Lifetime         time.Duration // of a login
}

// Validate reports all wrong settings. It does not contact the provider.
func (s Settings) Validate() error {
	var problems []error
	if u, err := url.Parse(s.Issuer); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		problems = append(problems, remedy.Wrap(errors.New("--sso-issuer is not an HTTPS URL without credentials and query"),
			"write it like https://id.example.com/realms/staff"))
	} else if issuer, found := strings.CutSuffix(s.Issuer, discoveryPath); found {
		problems = append(problems, remedy.Wrap(errors.New("--sso-issuer names the discovery document"), "use --sso-issuer %s", issuer))
	}
	if s.ClientID == "" {
		problems = append(problems, remedy.Wrap(errors.New("--sso-client-id is missing"), "register the hub at the provider and pass its client ID"))
	}
	if s.UsernameClaim == "" {
		problems = append(problems, remedy.Wrap(errors.New("--sso-username-claim is empty"), "name a claim, such as email or sub"))
	}
	for prompt := range strings.FieldsSeq(s.Prompt) {
		if prompt != "consent" && prompt != "login" && prompt != "select_account" {
			problems = append(problems, remedy.Wrap(fmt.Errorf("--sso-prompt %q is not known", prompt),
				"use consent, login or select_account, or several with spaces between them"))
		}
	}
	if s.Recheck < time.Second || s.Recheck > time.Hour {
		problems = append(problems, remedy.Wrap(fmt.Errorf("--sso-recheck %s is not between 1s and 1h", s.Recheck), "write it like 2m"))
	}
	if s.Lifetime < time.Minute || s.Lifetime > 90*24*time.Hour {
		problems = append(problems, remedy.Wrap(fmt.Errorf("--sso-lifetime %s is not between 1m and 2160h", s.Lifetime), "write it like 12h"))
	}
	if _, err := s.clientSecret(); err != nil {
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

// Identity is a user as the hub knows them. Names carry Prefix.
type Identity struct {
	User   string   `json:"user"`
	Groups []string `json:"groups,omitempty"`
}

// Config is what a Service needs.
type Config struct {
	Settings
	HubURL string
	Store  Store
	// HasAccess reports whether a grant or a role lets the user see any site.
	HasAccess func(Identity) bool
	Audit     func(event, user string, facts ...any)
	Log       *slog.Logger
	Now       func() time.Time // time.Now if nil
}

// Service is single sign-on for one hub.
type Service struct {
	cfg      Config
	provider *provider
}

// New does not contact the provider: the hub must start without it.
func New(cfg Config) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Service{cfg: cfg, provider: newProvider(cfg.Settings, cfg.HubURL+CallbackPath, cfg.Now)}
}

// Run checks the configuration against the provider until it is right, and removes expired logins.
func (s *Service) Run(ctx context.Context, ready func()) error {
	ready()
	var works bool
	var reported string
	round := 0
	for range loop.NowAndEvery(ctx, time.Minute) {
		if !works {
			err := s.provider.checkRegistration(ctx)
			switch {
			case err == nil:
				works = true
				s.cfg.Log.Info("the identity provider answers", "issuer", s.cfg.Issuer, "redirectURI", s.provider.redirectURI)
			case ctx.Err() == nil && err.Error() != reported:
				reported = err.Error()
				s.cfg.Log.Warn("single sign-on does not work; local tokens do", "err", err, "try", remedy.Of(err))
			}
		}
		if round%60 == 0 {
			if err := s.removeExpired(ctx); err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("expired logins stay in the database for now", "err", err)
			}
		}
		round++
	}
	return nil
}
