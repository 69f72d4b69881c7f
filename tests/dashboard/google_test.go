package dashboard_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// likeGoogle gives a provider Google's rules: three scopes, and a refresh token only for access_type=offline, at the
// first sign-in or with prompt=consent.
func likeGoogle(next http.Handler, consented *atomic.Bool) http.Handler {
	scopes := regexp.MustCompile(`"scopes_supported":\[.*?\]`)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case strings.HasSuffix(r.URL.Path, "/openid-configuration"):
			document := httptest.NewRecorder()
			next.ServeHTTP(document, r)
			_, _ = w.Write(scopes.ReplaceAll(document.Body.Bytes(), []byte(`"scopes_supported":["openid","email","profile"]`)))
			return
		case strings.Contains(query.Get("scope"), "offline_access"):
			http.Error(w, "invalid_scope", http.StatusBadRequest)
			return
		case query.Get("access_type") == "offline" && (!consented.Load() || query.Get("prompt") == "consent"):
			query.Set("scope", query.Get("scope")+" offline_access")
			r.URL.RawQuery = query.Encode()
		}
		next.ServeHTTP(w, r)
	})
}

func TestSingleSignOnWithGooglesRules(t *testing.T) {
	tier.Full(t, 20*time.Second, tier.Browser)
	address := porttest.Reserve(t).String()
	h := hubIn(t, filepath.Join(t.TempDir(), "hub"), "https://"+address)
	idp := startProvider(t, h.url, map[string][]string{"ann": nil})
	var consented atomic.Bool
	idp.server.Config.Handler = likeGoogle(idp.server.Config.Handler, &consented) // no request has come yet
	h.start(append(idp.hubFlags(t), "--listen", address)...)
	h.atoll("fleet", "user", "grant", "sso:ann@example.com", "--role", "viewer")
	p := open(t, h.url, 1440, 900, idp.server.Listener.Addr().String())
	p.Expect("401") // a request that signing out overtakes
	p.visit("/ui/", `document.querySelector("#sso")`)
	for range 2 {
		p.click("#sso")
		p.enterPassword("ann")
		p.await(says(".who", "ann@example.com"))
		consented.Store(true)
		p.click(`[data-act="sign-out"]`)
	}
}
