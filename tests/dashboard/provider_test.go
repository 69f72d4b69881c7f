package dashboard_test

import (
	"context"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

const (
	clientID     = "atoll-hub"
	clientSecret = "client-secret-of-the-test"
	password     = "password-of-the-test"
)

// provider is the OpenID provider of zitadel/oidc with a directory that a test can change. It rotates refresh tokens,
// and gives names and groups at its UserInfo endpoint only.
type provider struct {
	*storage.Storage
	*directory
	server *httptest.Server
}

// directory holds what an administrator of the provider controls.
type directory struct {
	mu          sync.Mutex
	groups      map[string][]string // by user
	redirectURI string
	down        bool
	issued      []string // refresh tokens
}

func (d *directory) change(edit func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	edit()
}

func (d *directory) ExampleClientID() string { return "service" }

func (d *directory) GetUserByUsername(name string) *storage.User { return d.GetUserByID(name) }

func (d *directory) GetUserByID(id string) *storage.User {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.groups[id]; !ok {
		return nil
	}
	return &storage.User{ID: id, Username: id, Password: password, Email: id + "@example.com", EmailVerified: true}
}

func startProvider(t *testing.T, hubURL string, groups map[string][]string) *provider {
	t.Helper()
	p := &provider{directory: &directory{groups: groups, redirectURI: hubURL + "/ui/sso/callback"}, server: httptest.NewUnstartedServer(nil)}
	p.Storage = storage.NewStorageWithClients(p.directory, map[string]*storage.Client{clientID: storage.WebClient(clientID, clientSecret)})
	routes := exampleop.SetupServer("https://"+p.server.Listener.Addr().String(), p, slog.New(slog.DiscardHandler), false)
	p.server.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var down bool
		p.change(func() { down = p.down })
		switch {
		case down:
			http.Error(w, "maintenance", http.StatusServiceUnavailable)
		case r.URL.Path == "/favicon.ico":
			w.WriteHeader(http.StatusNoContent)
		default:
			routes.ServeHTTP(w, r)
		}
	})
	p.server.StartTLS()
	t.Cleanup(p.server.Close)
	return p
}

// hubFlags connect a hub to the provider.
func (p *provider) hubFlags(t *testing.T) []string {
	t.Helper()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw})
	return []string{
		"--sso-issuer", p.server.URL, "--sso-client-id", clientID,
		"--sso-client-secret-file", tempFile(t, clientSecret+"\n"), "--sso-ca-file", tempFile(t, string(ca)),
	}
}

func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func (p *provider) GetClientByClientID(_ context.Context, id string) (client op.Client, err error) {
	if id != clientID {
		return nil, errors.New("no such client")
	}
	p.change(func() { client = storage.WebClient(clientID, clientSecret, p.redirectURI) })
	return client, nil
}

func (p *provider) SetUserinfoFromToken(ctx context.Context, info *oidc.UserInfo, tokenID, subject, origin string) error {
	p.change(func() {
		if groups := p.groups[subject]; len(groups) > 0 {
			info.AppendClaims("groups", slices.Clone(groups))
		}
	})
	return p.Storage.SetUserinfoFromToken(ctx, info, tokenID, subject, origin)
}

func (p *provider) TokenRequestByRefreshToken(ctx context.Context, token string) (op.RefreshTokenRequest, error) {
	request, err := p.Storage.TokenRequestByRefreshToken(ctx, token)
	if err == nil && p.GetUserByID(request.GetSubject()) == nil {
		return nil, errors.New("no such user")
	}
	return request, err
}

func (p *provider) CreateAccessAndRefreshTokens(ctx context.Context, request op.TokenRequest, current string) (string, string, time.Time, error) {
	id, token, expires, err := p.Storage.CreateAccessAndRefreshTokens(ctx, request, current)
	if err == nil {
		p.change(func() { p.issued = append(p.issued, token) })
	}
	return id, token, expires, err
}

// enterPassword fills in the provider's own login page.
func (p *page) enterPassword(user string) {
	p.t.Helper()
	p.await(`document.querySelector("#username")`)
	p.must(p.Run(chromedp.SendKeys(chromedp.CSS("#username"), user), chromedp.SendKeys(chromedp.CSS("#password"), password+"\r")))
}
