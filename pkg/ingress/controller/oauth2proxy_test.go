package controller_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestSignInWithOAuth2Proxy uses oauth2-proxy's own password form, which needs no identity provider.
func TestSignInWithOAuth2Proxy(t *testing.T) {
	binary := os.Getenv("ATOLL_OAUTH2_PROXY")
	if binary == "" {
		t.Skip("runs if ATOLL_OAUTH2_PROXY names oauth2-proxy's binary, as in scripts/soak")
	}
	r := newRig(t)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_, _ = fmt.Fprint(w, req.Header.Get("X-Auth-Request-User"), " ", req.RequestURI)
	}))
	defer app.Close()
	users := filepath.Join(t.TempDir(), "users")
	must(t, os.WriteFile(users, []byte("ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n"), 0o600))
	free := httptest.NewUnstartedServer(nil)
	free.Close()
	login := exec.CommandContext(t.Context(), binary, "--http-address="+free.Listener.Addr().String(), "--htpasswd-file="+users,
		"--provider=keycloak", "--login-url="+app.URL, "--redeem-url="+app.URL, "--validate-url="+app.URL,
		"--client-id=unused", "--client-secret=unused", "--reverse-proxy", "--set-xauthrequest", "--whitelist-domain=office.test")
	login.Env, login.Stdout, login.Stderr = []string{"OAUTH2_PROXY_COOKIE_SECRET=" + rand.Text()[:16]}, t.Output(), t.Output()
	must(t, login.Start())
	t.Cleanup(func() { _ = login.Wait() }) // killed when the test ends
	r.service("app", "", app.Listener.Addr())
	r.service("login", "", free.Listener.Addr())
	r.apply(ingress("login", "", "", "office.test Prefix /oauth2 login"), ingress("app",
		`n/auth-url: "https://$host/oauth2/auth", n/auth-signin: "https://$host/oauth2/sign_in", n/auth-response-headers: X-Auth-Request-User`,
		"", "office.test Prefix / app"))

	const page = "https://office.test/stock?a=1&b=2"
	const form = "https://office.test/oauth2/sign_in?rd=https://office.test%2Fstock%3Fa%3D1%26b%3D2"
	r.answers(page, "302 "+form)
	browser := r.client()
	var err error
	browser.Jar, err = cookiejar.New(nil)
	must(t, err)
	for _, step := range []struct{ got, want string }{
		{answer(browser.PostForm(form, url.Values{"username": {"ann"}, "password": {"secret"}})), "302 " + page},
		{answer(browser.Get(page)), "ann /stock?a=1&b=2"},
		{answer(browser.Get("https://office.test/oauth2/sign_out?rd=/")), "302 /"},
		{answer(browser.Get(page)), "302 " + form},
	} {
		if step.got != step.want {
			t.Errorf("got %q, want %q", step.got, step.want)
		}
	}
}
