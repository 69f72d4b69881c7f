package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/source/redact"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	discoveryPath = "/.well-known/openid-configuration"
	// providerTimeout limits all requests of one sign-in or recheck together.
	providerTimeout  = 10 * time.Second
	maxResponseBytes = 1 << 20
	rediscoverAfter  = time.Hour
	googleIssuer     = "https://accounts.google.com"
)

var defaultScopes = []string{"profile", "email", "groups", oidc.ScopeOfflineAccess}

// errRefused means that the provider no longer accepts a refresh token.
var errRefused = errors.New("the identity provider has ended this login")

// provider is the hub's client of the identity provider.
type provider struct {
	settings    Settings
	redirectURI string
	now         func() time.Time
	client      *http.Client
	registered  atomic.Bool

	mu    sync.Mutex
	known *metadata
}

// metadata is what discovery found.
type metadata struct {
	*oidc.Provider
	scopes    []string
	prompt    string
	authStyle oauth2.AuthStyle
	fetched   time.Time
}

func newProvider(s Settings, redirectURI string, now func() time.Time) *provider {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(s.Roots) > 0 {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM(s.Roots)
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config, IdleConnTimeout: time.Minute}
	return &provider{settings: s, redirectURI: redirectURI, now: now, client: &http.Client{
		Transport: bounded{transport}, Timeout: providerTimeout,
		// A redirect of a token request would carry the secrets elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// bounded refuses plain HTTP and limits responses, which go-oidc reads whole.
type bounded struct{ next http.RoundTripper }

func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return nil, errors.New("the provider announces an endpoint without HTTPS")
	}
	response, err := b.next.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

func (s Settings) clientSecret() (string, error) {
	if s.ClientSecretFile == "" {
		return "", nil
	}
	data, err := os.ReadFile(s.ClientSecretFile)
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		err = failed.Err // the path is left out, in case somebody passed the secret itself
	}
	secret := strings.TrimSpace(string(data))
	if err == nil && secret == "" {
		err = errors.New("the file is empty")
	}
	if err != nil {
		return "", remedy.Wrap(fmt.Errorf("read --sso-client-secret-file: %w", err), "name a file that holds the client secret and that the hub may read")
	}
	return secret, nil
}

func (p *provider) context(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(oidc.ClientContext(ctx, p.client), providerTimeout)
}

// discover returns the provider's metadata. fresh bypasses the cache.
func (p *provider) discover(ctx context.Context, fresh bool) (*metadata, error) {
	p.mu.Lock()
	known := p.known
	p.mu.Unlock()
	if known != nil && !fresh && p.now().Sub(known.fetched) < rediscoverAfter {
		return known, nil
	}
	found, err := oidc.NewProvider(ctx, p.settings.Issuer)
	if err != nil {
		return nil, p.explainDiscovery(err)
	}
	var announced struct {
		Scopes      []string `json:"scopes_supported"`
		AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	}
	if err := found.Claims(&announced); err != nil {
		return nil, p.explainDiscovery(err)
	}
	m := &metadata{Provider: found, scopes: chooseScopes(p.settings.Scopes, announced.Scopes), fetched: p.now()}
	m.prompt = choosePrompt(p.settings, announced.Scopes)
	// Autodetection would send every refused refresh token twice, and report the second error.
	m.authStyle = oauth2.AuthStyleInParams
	if p.settings.ClientSecretFile != "" && (len(announced.AuthMethods) == 0 || slices.Contains(announced.AuthMethods, "client_secret_basic")) {
		m.authStyle = oauth2.AuthStyleInHeader
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.known = m
	return m, nil
}

// chooseScopes asks only for announced scopes by default, because some providers refuse a scope that they do not know.
func chooseScopes(configured, announced []string) []string {
	if len(configured) == 0 {
		configured = slices.DeleteFunc(slices.Clone(defaultScopes), func(scope string) bool {
			return len(announced) > 0 && !slices.Contains(announced, scope)
		})
	}
	return append([]string{oidc.ScopeOpenID}, slices.DeleteFunc(slices.Clone(configured), func(s string) bool { return s == oidc.ScopeOpenID })...)
}

// choosePrompt adds consent for Google, which otherwise issues a refresh token only at a user's very first sign-in.
// Under another address, Google is recognised by its three scopes. No default suits the other providers: strict ones
// ignore offline_access without consent (OpenID Connect Core, 11), and with it Entra ID locks out users who may not
// consent for themselves.
func choosePrompt(s Settings, announced []string) string {
	google := s.Issuer == googleIssuer ||
		slices.Equal(slices.Sorted(slices.Values(announced)), []string{"email", oidc.ScopeOpenID, "profile"})
	if google && !strings.Contains(s.Prompt, "consent") {
		return strings.TrimSpace(s.Prompt + " consent")
	}
	return s.Prompt
}

func (p *provider) explainDiscovery(err error) error {
	var mismatch *oidc.IssuerMismatchError
	var unknownCA x509.UnknownAuthorityError
	switch {
	case errors.As(err, &mismatch) && strings.Contains(mismatch.Discovered, "{tenantid}"): // Entra ID's /common
		return remedy.Wrap(fmt.Errorf("the issuer %s stands for many tenants", mismatch.Provided),
			"start the hub with --sso-issuer %s, with your tenant's ID for {tenantid}", excerpt(mismatch.Discovered))
	case errors.As(err, &mismatch):
		return remedy.Wrap(fmt.Errorf("the identity provider calls itself %q, not %q", excerpt(mismatch.Discovered), mismatch.Provided),
			"start the hub with --sso-issuer %s", excerpt(mismatch.Discovered))
	case errors.As(err, &unknownCA):
		return remedy.Wrap(fmt.Errorf("the hub does not trust the certificate of %s", p.settings.Issuer), "pass the provider's CA with --sso-ca-file")
	}
	return remedy.Wrap(fmt.Errorf("the identity provider does not answer at %s: %s", p.settings.Issuer, excerpt(err.Error())),
		"sign in with a local token meanwhile; check --sso-issuer, and that the hub can fetch %s", strings.TrimSuffix(p.settings.Issuer, "/")+discoveryPath)
}

// excerpt makes a provider's text fit for a log line or an error.
func excerpt(text string) string { return prose.Truncate(wire.OneLine(text), 200) }

func (p *provider) oauth(m *metadata, secret string) *oauth2.Config {
	endpoint := m.Endpoint()
	endpoint.AuthStyle = m.authStyle
	return &oauth2.Config{ClientID: p.settings.ClientID, ClientSecret: secret, Endpoint: endpoint, RedirectURL: p.redirectURI, Scopes: m.scopes}
}

func (p *provider) authURL(m *metadata, a attempt) string {
	options := []oauth2.AuthCodeOption{oidc.Nonce(a.nonce()), oauth2.S256ChallengeOption(a.verifier())}
	// Google's form of the scope offline_access. Other providers must ignore an unknown parameter (RFC 6749, 3.1).
	options = append(options, oauth2.AccessTypeOffline)
	if m.prompt != "" {
		options = append(options, oauth2.SetAuthURLParam("prompt", m.prompt))
	}
	return p.oauth(m, "").AuthCodeURL(a.state(), options...)
}

// begin returns where to send the browser. It contacts the provider each time, so that an outage is explained on the
// hub's page, next to the field for a local token.
func (p *provider) begin(ctx context.Context, a attempt) (string, error) {
	ctx, cancel := p.context(ctx)
	defer cancel()
	m, err := p.discover(ctx, true)
	if err != nil {
		return "", err
	}
	if !strings.HasPrefix(m.Endpoint().AuthURL, "https://") {
		return "", remedy.Wrap(errors.New("the identity provider announces no HTTPS authorization endpoint"), "correct the provider's external URL")
	}
	if !p.registered.Load() {
		if err := p.probe(ctx, m); err != nil {
			return "", err
		}
	}
	return p.authURL(m, a), nil
}

func (p *provider) checkRegistration(ctx context.Context) error {
	_, err := p.begin(ctx, newAttempt())
	return err
}

// probe sends an authorization request itself. A provider never redirects back for an unknown client or redirect URI
// (RFC 6749, 4.1.2.1), so the hub could not explain that mistake otherwise. Only status 400 counts as a refusal: the
// endpoint is meant for browsers, and may be closed to the hub.
func (p *provider) probe(ctx context.Context, m *metadata) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.authURL(m, newAttempt()), nil)
	if err != nil {
		return fmt.Errorf("read the provider's authorization endpoint: %w", err)
	}
	if response, err := p.client.Do(request); err == nil {
		_ = response.Body.Close()
		if response.StatusCode == http.StatusBadRequest {
			return remedy.Wrap(errors.New("the identity provider refuses the hub's client ID or redirect URI"),
				"at the provider, register the client %q with the redirect URI %s; the URI follows from --url", p.settings.ClientID, p.redirectURI)
		}
	}
	p.registered.Store(true)
	return nil
}

// answer is what the provider says about a user.
type answer struct {
	claims       claims
	refreshToken string
}

// exchange redeems an authorization code.
func (p *provider) exchange(ctx context.Context, code string, a attempt) (answer, error) {
	ctx, cancel := p.context(ctx)
	defer cancel()
	m, config, err := p.prepare(ctx)
	if err != nil {
		return answer{}, err
	}
	token, err := config.Exchange(ctx, code, oauth2.VerifierOption(a.verifier()))
	if err != nil {
		return answer{}, explainTokenError(err, config.ClientSecret, code)
	}
	id, err := p.verify(ctx, m, token)
	switch {
	case err != nil:
		return answer{}, err
	case id == nil:
		return answer{}, remedy.Wrap(errors.New("the identity provider sent no ID token"), "allow the scope openid for the hub's client")
	case id.Nonce != a.nonce():
		return answer{}, remedy.Wrap(errors.New("the ID token belongs to another sign-in"), "sign in again")
	case token.RefreshToken == "":
		return answer{}, p.explainNoRefreshToken(m)
	}
	c, err := p.claimsOf(ctx, m, token, id, id.Subject)
	return answer{c, token.RefreshToken}, err
}

func (p *provider) explainNoRefreshToken(m *metadata) error {
	try := fmt.Sprintf("allow the grant refresh_token and the scope offline_access for the client %q", p.settings.ClientID)
	if !strings.Contains(m.prompt, "consent") {
		try += "; if both are allowed, start the hub with --sso-prompt consent"
	}
	return remedy.Wrap(errors.New("the identity provider sent no refresh token, so the hub could not notice when you are removed"),
		"%s; the hub asked for: %s", try, strings.Join(m.scopes, " "))
}

// refresh asks for a user's present claims. The answer holds the next refresh token even with an error, because the
// provider may have spent the old one. Errors: errRefused.
func (p *provider) refresh(ctx context.Context, refreshToken, subject string) (answer, error) {
	ctx, cancel := p.context(ctx)
	defer cancel()
	out := answer{refreshToken: refreshToken}
	m, config, err := p.prepare(ctx)
	if err != nil {
		return out, err
	}
	token, err := config.TokenSource(ctx, &oauth2.Token{RefreshToken: refreshToken}).Token()
	if err != nil {
		explained := explainTokenError(err, config.ClientSecret, refreshToken)
		if refusesUser(err) {
			return out, fmt.Errorf("%w: %w", errRefused, explained)
		}
		return out, explained
	}
	out.refreshToken = token.RefreshToken // x/oauth2 keeps the old one if the provider sends none
	id, err := p.verify(ctx, m, token)
	if err == nil {
		out.claims, err = p.claimsOf(ctx, m, token, id, subject)
	}
	return out, err
}

func (p *provider) prepare(ctx context.Context) (*metadata, *oauth2.Config, error) {
	secret, err := p.settings.clientSecret()
	if err != nil {
		return nil, nil, err
	}
	m, err := p.discover(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	return m, p.oauth(m, secret), nil
}

// verify returns the response's ID token, or nil if it has none, which is allowed for a refresh.
func (p *provider) verify(ctx context.Context, m *metadata, token *oauth2.Token) (*oidc.IDToken, error) {
	raw, _ := token.Extra("id_token").(string)
	if raw == "" {
		return nil, nil
	}
	id, err := m.Verifier(&oidc.Config{ClientID: p.settings.ClientID, Now: p.now}).Verify(ctx, raw)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("verify the ID token: %s", excerpt(err.Error())),
			"check the clocks of the hub and the provider, and that the provider signs ID tokens with a published key")
	}
	return id, nil
}

// claimsOf reads the ID token, and asks the UserInfo endpoint for the claims that the token lacks.
func (p *provider) claimsOf(ctx context.Context, m *metadata, token *oauth2.Token, id *oidc.IDToken, subject string) (claims, error) {
	found := claims{}
	if id != nil {
		if err := id.Claims(&found); err != nil {
			return nil, fmt.Errorf("read the ID token: %w", err)
		}
	}
	if !found.complete(p.settings) && m.UserInfoEndpoint() != "" {
		info, err := m.UserInfo(ctx, oauth2.StaticTokenSource(token))
		more := claims{}
		if err == nil {
			err = info.Claims(&more)
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("ask the provider's UserInfo endpoint: %s", excerpt(redact.Text(err.Error(), token.AccessToken))),
				"let the hub reach that endpoint, or have the provider put the name and the groups into the ID token")
		}
		if info.Subject != subject {
			return nil, errors.New("the provider's UserInfo endpoint describes another user")
		}
		found.fillFrom(more)
	}
	if subject == "" || found.text("sub") != subject {
		return nil, errors.New("the identity provider does not name the user who signed in")
	}
	return found, nil
}

// refusesUser tells a verdict on the refresh token from an outage, and from a wrong client secret. Providers differ: some
// answer 400 without a code, others 401 or 403 with one.
func refusesUser(err error) bool {
	var refusal *oauth2.RetrieveError
	if !errors.As(err, &refusal) || refusesClient(refusal) {
		return false
	}
	if refusal.ErrorCode == "temporarily_unavailable" || refusal.ErrorCode == "server_error" {
		return false
	}
	return refusal.ErrorCode == "invalid_grant" || refusal.Response.StatusCode == http.StatusBadRequest
}

func refusesClient(refusal *oauth2.RetrieveError) bool {
	return refusal.ErrorCode == "invalid_client" || refusal.ErrorCode == "unauthorized_client" ||
		(refusal.ErrorCode == "" && refusal.Response.StatusCode == http.StatusUnauthorized)
}

// explainTokenError leaves out the response's body and the given secrets, which some providers repeat in their errors.
func explainTokenError(err error, secrets ...string) error {
	var refusal *oauth2.RetrieveError
	if !errors.As(err, &refusal) {
		return remedy.Wrap(fmt.Errorf("the identity provider does not answer: %s", excerpt(redact.Text(err.Error(), secrets...))), "try again, or use a local token meanwhile")
	}
	said := excerpt(redact.Text(strings.TrimSpace(refusal.Response.Status+" "+refusal.ErrorCode+" "+refusal.ErrorDescription), secrets...))
	if refusesClient(refusal) {
		return remedy.Wrap(fmt.Errorf("the identity provider refuses the hub as a client: %s", said), "check --sso-client-id and the secret in --sso-client-secret-file")
	}
	return remedy.Wrap(fmt.Errorf("the token endpoint answers %s", said), "sign in again; if that fails too, read the provider's log")
}
