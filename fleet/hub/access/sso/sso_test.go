package sso

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi/ssoapi"
	"github.com/atollhq/atoll/fleet/hub/route/routetest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
)

const ended = "expired or was ended"

func TestFailedSignInsGiveCauseAndRemedy(t *testing.T) {
	for _, row := range []struct {
		name, claims  string
		edit          func(*world)
		query         url.Values
		cause, remedy string
	}{
		{name: "issuer with a slash", edit: func(w *world) { w.cfg.Issuer += "/" }, cause: "calls itself", remedy: "--sso-issuer https://127"},
		{name: "issuer with a wrong path", edit: func(w *world) { w.cfg.Issuer += "/realms/x" }, cause: "404", remedy: "--sso-issuer"},
		{name: "unknown CA", edit: func(w *world) { w.cfg.Roots = nil }, cause: "does not trust", remedy: "--sso-ca-file"},
		{name: "wrong secret", edit: func(w *world) { _ = os.WriteFile(w.cfg.ClientSecretFile, []byte("old"), 0o600) }, cause: "invalid_client", remedy: "--sso-client-secret-file"},
		{name: "no refresh token", edit: func(w *world) { w.noRefreshToken = true }, cause: "no refresh token", remedy: "offline_access"},
		{name: "another state", query: url.Values{"state": {"x"}}, cause: "not the last one", remedy: "sign in again"},
		{name: "refused scope", query: url.Values{"error": {"invalid_scope"}}, cause: "invalid_scope", remedy: "--sso-scope"},
		{name: "another nonce", claims: `"nonce":"x"`, cause: "another sign-in", remedy: "sign in again"},
		{name: "another audience", claims: `"aud":"x"`, cause: "audience", remedy: "check"},
		{name: "expired ID token", claims: `"exp":1000`, cause: "expired", remedy: "clocks"},
		{name: "no name", claims: `"email":null`, cause: `no claim "email"`, remedy: "--sso-username-claim"},
		{name: "name with a line break", claims: `"email":"a\nb"`, cause: "control characters", remedy: "--sso-username-claim"},
		{name: "unverified address", claims: `"email_verified":false`, cause: "not verified", remedy: "verify"},
		{name: "no groups claim", claims: `"roles":["ops"]`, cause: `no claim "groups"; it sent: aud, email, exp, iss, nonce, roles`, remedy: "--sso-groups-claim"},
		{name: "groups of another type", claims: `"groups":{"a":1}`, cause: "neither a string", remedy: "--sso-groups-claim"},
		{name: "too many groups", claims: `"_claim_names":{"groups":"src1"},"_claim_sources":{"src1":{"endpoint":"https://id.example/groups"}}`, cause: "too many", remedy: "only the groups"},
		{name: "no grant", claims: `"groups":[]`, cause: "in no group", remedy: `user grant "sso:ann@example.com"`},
	} {
		t.Run(row.name, func(t *testing.T) {
			w := newWorld(t)
			if row.claims != "" {
				w.claims = row.claims
			}
			if row.edit != nil {
				row.edit(w)
			}
			_, err := w.signIn(row.query)
			if err == nil || !strings.Contains(err.Error(), row.cause) || !strings.Contains(remedy.Of(err), row.remedy) {
				t.Errorf("%v\nTry: %s", err, remedy.Of(err))
			}
			if stored := checktest.Must(New(w.cfg).List(t.Context())); len(stored) > 0 {
				t.Errorf("a login was stored: %v", stored)
			}
		})
	}
}

func TestProviderThatNeedsConsent(t *testing.T) {
	w := newWorld(t)
	w.needsConsent = true
	if _, err := w.signIn(nil); !strings.Contains(remedy.Of(err), "--sso-prompt consent") || w.prompt != "" {
		t.Fatalf("prompt %q: %v\nTry: %s", w.prompt, err, remedy.Of(err))
	}
	w.cfg.Prompt = "consent"
	w.want(checktest.Must(w.signIn(nil)), "[sso:ops]")
}

func TestRecheck(t *testing.T) {
	w := newWorld(t)
	token := checktest.Must(w.signIn(nil))
	w.set(func() { w.claims = `"groups":"support"` })
	w.pass(time.Minute)
	w.want(token, "[sso:ops]")
	w.pass(time.Minute)
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() { w.want(token, "[sso:support]") })
	}
	wg.Wait()
	w.set(func() {
		if w.refreshes != 1 {
			t.Errorf("ten requests caused %d refreshes", w.refreshes)
		}
		w.claims = `"exp":1000` // the provider rotates the refresh token, and then the answer is of no use
	})
	w.pass(2 * time.Minute)
	w.want(token, "[sso:support]")
	w.set(func() { w.claims = `"groups":null` })
	w.pass(time.Minute)
	w.want(token, "[]")
	w.want(token[:len(token)-1], ended)
	for _, body := range checktest.Must(w.cfg.Store.Objects(t.Context(), kindLogin)) {
		if l := checktest.Must(decode[login](body)); bytes.Contains(l.RefreshToken, []byte("refresh-")) || bytes.Contains(body, []byte(token)) {
			t.Errorf("the database holds a secret: %s", body)
		}
	}
	w.pass(24 * time.Hour)
	w.want(token, ended)
	if err := New(w.cfg).removeExpired(t.Context()); err != nil || len(checktest.Must(w.cfg.Store.Objects(t.Context(), kindLogin))) > 0 {
		t.Errorf("the expired login stays: %v", err)
	}
}

func TestAFailedRecheckEndsOrSuspends(t *testing.T) {
	for _, row := range []struct {
		status int
		body   string
		ends   bool
	}{
		{400, `{"error":"invalid_grant","error_description":"unknown token refresh-0"}`, true},
		{403, `{"error":"invalid_grant"}`, true},
		{400, ``, true},
		{400, `{"error":"invalid_client","error_description":"wrong secret ` + testSecret + `"}`, false},
		{400, `{"error":"temporarily_unavailable"}`, false},
		{429, ``, false},
		{500, `refresh-0`, false},
	} {
		t.Run(fmt.Sprint(row.status, row.body), func(t *testing.T) {
			w := newWorld(t)
			token := checktest.Must(w.signIn(nil))
			w.set(func() { w.failStatus, w.failBody = row.status, row.body })
			want := [3]string{"[sso:ops]", "has not confirmed sso:ann@example.com", "[sso:ops]"}
			if row.ends {
				want = [3]string{ended, ended, ended}
			}
			w.pass(9 * time.Minute)
			w.want(token, want[0])
			w.pass(time.Minute)
			w.want(token, want[1])
			w.set(func() { w.failStatus = 0 })
			w.pass(maxRetryPause)
			w.want(token, want[2])
		})
	}
}

func TestTerminal(t *testing.T) {
	w := newWorld(t)
	browser := checktest.Must(w.signIn(nil))
	post := func(path string, in, out any) int {
		mux, response := routetest.Mount(New(w.cfg).Routes()), httptest.NewRecorder()
		mux.ServeHTTP(response, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(checktest.Must(json.Marshal(in)))))
		_ = json.Unmarshal(response.Body.Bytes(), out)
		return response.Code
	}
	poll := func(code ssoapi.Code) (grant ssoapi.Grant) {
		post(ssoapi.PathToken, code, &grant)
		return grant
	}
	confirm := func(token, code string, yes bool) error {
		_, err := New(w.cfg).Terminal(t.Context(), token, code, yes)
		return err
	}
	var code, other ssoapi.Code
	post(ssoapi.PathCodes, nil, &code)
	post(ssoapi.PathCodes, nil, &other)
	if err := confirm(browser, code.Code, false); err != nil || poll(code) != (ssoapi.Grant{}) {
		t.Fatalf("before the confirmation: %v, %+v", err, poll(code))
	}
	if confirm("atollu_local_token", code.Code, true) == nil || confirm(browser, code.Code, true) != nil || confirm(browser, code.Code, true) == nil {
		t.Error("a code must work once, and only for a login")
	}
	if grant := poll(ssoapi.Code{Code: code.Code, Secret: other.Secret}); grant.Token != "" {
		t.Error("another terminal got the token")
	}
	token := poll(code).Token
	checktest.NoError(t, New(w.cfg).SignOut(t.Context(), browser))
	w.pass(codeFor + time.Second)
	w.want(browser, ended)
	w.want(token, "[sso:ops]")
	if !poll(other).Expired || confirm(token, other.Code, true) == nil {
		t.Error("an expired code works")
	}
	for i := range maxCodesPerAddress + 1 {
		if status := post(ssoapi.PathCodes, nil, &other); (status == http.StatusTooManyRequests) != (i == maxCodesPerAddress) {
			t.Fatalf("code %d: status %d", i, status)
		}
	}
}

func TestValidate(t *testing.T) {
	good := Settings{Issuer: "https://id.example/realms/a", ClientID: "hub", UsernameClaim: "email", Recheck: time.Minute, Lifetime: time.Hour}
	checktest.NoError(t, good.Validate())
	for want, edit := range map[string]func(*Settings){
		"not an HTTPS URL":         func(s *Settings) { s.Issuer = "http://id.example" },
		"discovery document":       func(s *Settings) { s.Issuer += discoveryPath },
		"--sso-client-id":          func(s *Settings) { s.ClientID = "" },
		"--sso-prompt":             func(s *Settings) { s.Prompt = "consent none" },
		"--sso-recheck":            func(s *Settings) { s.Recheck = 0 },
		"--sso-client-secret-file": func(s *Settings) { s.ClientSecretFile = testSecret },
	} {
		s := good
		edit(&s)
		if err := s.Validate(); err == nil || !strings.Contains(err.Error(), want) || remedy.Of(err) == "" || strings.Contains(err.Error(), testSecret) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func FuzzClaims(f *testing.F) {
	f.Add([]byte(`{"email":"system:admin","groups":["system:masters","",null]}`))
	f.Add([]byte(`{"email":"a","email_verified":"false","groups":"x","_claim_names":{"groups":1}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var c claims
		if json.Unmarshal(data, &c) != nil {
			return
		}
		s := Settings{UsernameClaim: "email", GroupsClaim: "groups"}
		who, err := c.identity(s)
		if err != nil {
			return
		}
		for _, name := range append(who.Groups, who.User) {
			if !strings.HasPrefix(name, Prefix) || len(name) > 253 || strings.ContainsAny(name, "\r\n\x00") {
				t.Errorf("the name %q", name)
			}
		}
		if remedy.Of(c.explainNoAccess(s, who)) == "" {
			t.Error("no remedy")
		}
	})
}
