package hub_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
)

// A page of the dashboard asks a site's own API as the person who is signed in; nothing else can with his cookie, and it ends with his token.
func TestDashboardReachesIntoSites(t *testing.T) {
	k := reachable(t, "dash-south", "dash-south", access.Admin)
	makeSite(t, "dash-north", "dash-north")
	p := &person{t: t, token: userToken(t, "dash-vic", "viewer", "dash-south")}
	p.openBrowser()
	status, body, h := p.ask(http.MethodPost, "/ui/login", map[string]string{"token": p.token.Token}, "Origin", shared.url)
	var me dashboard.Me
	if err := json.Unmarshal([]byte(body), &me); err != nil || status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	p.csrf = me.CSRF
	if c := h.Get("Set-Cookie"); !strings.HasPrefix(c, "__Host-atoll=") || !strings.Contains(c, "HttpOnly") || !strings.Contains(c, "Secure") || !strings.Contains(c, "SameSite=Strict") || !strings.Contains(c, "Path=/") {
		t.Errorf("the cookie: %s", strings.SplitN(c, ";", 2)[1:])
	}
	if me.Role != "viewer" || !me.Part || me.Steers {
		t.Errorf("who is signed in: %+v", me)
	}
	const pods = "/sites/dash-south/k8s/api/v1/pods"
	if status, body, h := p.ask(http.MethodGet, pods, nil, p.own()...); status != http.StatusOK || !strings.HasSuffix(body, " as dash-vic") || !strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("pods: %d %s %v", status, body, h)
	}
	if sent := k.last(); sent.Get("Cookie") != "" || sent.Get(dashboard.HeaderCSRF) != "" {
		t.Errorf("the session reached the site: %v", sent)
	}
	for _, row := range []struct {
		name    string
		path    string
		headers []string
		want    int
	}{
		{"a cookie alone, as a link would send", pods, nil, http.StatusUnauthorized},
		{"a page of another origin", pods, []string{"Origin", "https://evil.example", dashboard.HeaderCSRF, p.csrf}, http.StatusUnauthorized},
		{"a WebSocket of another origin", pods, []string{"Origin", "https://evil.example", "Upgrade", "websocket", "Connection", "Upgrade"}, http.StatusUnauthorized},
		{"the same with the session's word", pods, []string{"Origin", "https://evil.example", "Upgrade", "websocket", "Connection", "Upgrade", dashboard.HeaderCSRF, p.csrf}, http.StatusUnauthorized},
		{"the session's word, from a page of the same site but another origin", pods, []string{"Sec-Fetch-Site", "same-site", dashboard.HeaderCSRF, p.csrf}, http.StatusUnauthorized},
		{"a site of another region", "/sites/dash-north/k8s/api/v1/pods", p.own(), http.StatusForbidden},
	} {
		if status, body, _ := p.ask(http.MethodGet, row.path, nil, row.headers...); status != row.want {
			t.Errorf("%s: %d %s", row.name, status, body)
		}
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, shared.url+"/sites/dash-south/k8s/log", nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, own := 0, p.own(); i < len(own); i += 2 {
		r.Header.Set(own[i], own[i+1])
	}
	stream, err := p.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	lines := bufio.NewScanner(stream.Body)
	for range 3 {
		if !lines.Scan() || lines.Text() != "line" {
			t.Fatalf("the log: %q %v", lines.Text(), lines.Err())
		}
	}
	admin(t, http.MethodDelete, "/v1/user-tokens/"+p.token.ID, nil, nil)
	for lines.Scan() { // until the hub ends it; the test's own time limit is the bound
		continue
	}
	if status, _, _ := p.ask(http.MethodGet, pods, nil, p.own()...); status != http.StatusUnauthorized {
		t.Errorf("after the token was deleted: %d", status)
	}
}
