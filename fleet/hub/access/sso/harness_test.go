package sso

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"golang.org/x/oauth2"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/checktest"
)

const testSecret = "secret-of-the-client"

// world is a hub's database, a clock, and a provider that can misbehave. tests/dashboard uses a real provider.
type world struct {
	t   *testing.T
	cfg Config

	mu               sync.Mutex
	now              time.Time
	claims           string // JSON members of the ID token, which override the usual ones
	nonce, challenge string
	refreshes        int // the only valid refresh token is refresh-N
	noRefreshToken   bool
	needsConsent     bool // issues refresh tokens only after prompt=consent
	prompt           string
	failStatus       int // of the token endpoint
	failBody         string
	log              strings.Builder
}

func (w *world) set(edit func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	edit()
}

func (w *world) pass(d time.Duration) { w.set(func() { w.now = w.now.Add(d) }) }

func (w *world) Write(p []byte) (n int, err error) {
	w.set(func() { n, err = w.log.Write(p) })
	return n, err
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, now: time.Now(), claims: `"groups":["ops"]`}
	key := checktest.Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	published := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: key.Public(), KeyID: "k", Algorithm: oidc.ES256}}, Algorithms: []string{oidc.ES256}}
	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	published.SetIssuer(server.URL)
	mux.Handle("/", published)
	mux.HandleFunc("POST /token", func(rw http.ResponseWriter, r *http.Request) { w.set(func() { w.token(rw, r, key) }) })

	dir := t.TempDir()
	secretFile := filepath.Join(dir, "secret")
	checktest.NoError(t, os.WriteFile(secretFile, []byte(testSecret), 0o600))
	log := slog.New(slog.NewTextHandler(w, nil))
	store := checktest.Must(sites.Open(t.Context(), sites.Config{Path: filepath.Join(dir, "sites.db"), Log: log}))
	t.Cleanup(func() {
		_ = store.Close()
		if text := w.log.String(); strings.Contains(text, testSecret) || strings.Contains(text, "refresh-") {
			t.Errorf("the log holds a secret:\n%s", text)
		}
	})
	w.cfg = Config{
		Settings: Settings{
			Issuer: server.URL, ClientID: "hub", ClientSecretFile: secretFile, UsernameClaim: "email", GroupsClaim: "groups",
			Roots:   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
			Recheck: 2 * time.Minute, Lifetime: 24 * time.Hour,
		},
		HubURL: "https://hub.example", Store: store, Log: log,
		HasAccess: func(who Identity) bool { return len(who.Groups) > 0 },
		Audit:     func(event, _ string, facts ...any) { log.Info(event, facts...) },
		Now: func() (now time.Time) {
			w.set(func() { now = w.now })
			return now
		},
	}
	return w
}

func (w *world) token(rw http.ResponseWriter, r *http.Request, key *ecdsa.PrivateKey) {
	rw.Header().Set("Content-Type", "application/json")
	status, body := w.failStatus, w.failBody
	_, secret, _ := r.BasicAuth()
	switch {
	case status != 0:
	case secret != testSecret:
		status, body = http.StatusUnauthorized, `{"error":"invalid_client"}`
	case r.FormValue("grant_type") == "refresh_token" && r.FormValue("refresh_token") == fmt.Sprint("refresh-", w.refreshes):
		w.refreshes++
	case r.FormValue("code") == "" || oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) != w.challenge:
		status, body = http.StatusBadRequest, `{"error":"invalid_grant"}`
	}
	if status != 0 {
		rw.WriteHeader(status)
		_, _ = rw.Write([]byte(body))
		return
	}
	all := claims{}
	_ = json.Unmarshal(fmt.Appendf(nil, `{"iss":"https://%s","aud":"hub","sub":"1","exp":%d,"nonce":%q,"email":"ann@example.com",%s}`,
		r.Host, w.now.Add(time.Minute).Unix(), w.nonce, w.claims), &all)
	refresh := fmt.Sprint("refresh-", w.refreshes)
	if w.noRefreshToken || (w.needsConsent && w.prompt != "consent") {
		refresh = ""
	}
	_, _ = fmt.Fprintf(rw, `{"access_token":"a","token_type":"Bearer","refresh_token":%q,"id_token":%q}`,
		refresh, oidctest.SignIDToken(key, "k", oidc.ES256, string(checktest.Must(json.Marshal(all)))))
}

// signIn plays the browser. Each step runs on a new Service, as on another replica. override replaces parameters of the
// provider's redirect.
func (w *world) signIn(override url.Values) (string, error) {
	response, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", nil)
	address, err := New(w.cfg).Begin(response, request)
	if err != nil {
		return "", err
	}
	asked := checktest.Must(url.Parse(address)).Query()
	w.set(func() {
		w.nonce, w.challenge, w.prompt = asked.Get("nonce"), asked.Get("code_challenge"), asked.Get("prompt")
	})
	request.AddCookie(checktest.Must(http.ParseSetCookie(response.Header().Get("Set-Cookie"))))
	query := url.Values{"state": {asked.Get("state")}, "code": {"the-code"}}
	maps.Copy(query, override)
	return New(w.cfg).Finish(httptest.NewRecorder(), request, query)
}

// check returns a token's groups, or the error's text.
func (w *world) check(token string) string {
	who, _, err := New(w.cfg).Check(w.t.Context(), token)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(who.Groups)
}

func (w *world) want(token, text string) {
	w.t.Helper()
	if got := w.check(token); !strings.Contains(got, text) {
		w.t.Errorf("the token gives %q, want %q", got, text)
	}
}
