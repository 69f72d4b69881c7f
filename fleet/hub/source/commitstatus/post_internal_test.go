package commitstatus

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

func sourceAt(provider, url, apiURL string) *api.Source {
	source := &api.Source{Spec: api.SourceSpec{URL: url, CommitStatus: &api.CommitStatusSpec{Provider: provider, APIURL: apiURL}}}
	source.Name = "fleet"
	return source
}

func TestTargetOf(t *testing.T) {
	for _, row := range []struct{ provider, url, apiURL, want string }{
		{"GitHub", "git@github.com:acme/shops.git", "", "https://api.github.com/repos/acme/shops"},
		{"GitHub", "https://ann:pw@git.test/acme/shops/", "", "https://git.test/api/v3/repos/acme/shops"},
		{"GitHub", "https://Acme.ghe.com/acme/shops.git", "", "https://api.acme.ghe.com/repos/acme/shops"},
		{"GitHub", "acme@acme.ghe.com:acme/shops.git", "", "https://api.acme.ghe.com/repos/acme/shops"},
		{"GitHub", "https://acme-ghe.com/acme/shops", "", "https://acme-ghe.com/api/v3/repos/acme/shops"},
		{"GitLab", "ssh://git@git.test:2222/acme/it/shops.git", "", "https://git.test/api/v4/projects/acme%2Fit%2Fshops"},
		{"GitLab", "https://git.test/lab/acme/shops.git", "https://git.test/lab/api/v4/", "https://git.test/lab/api/v4/projects/acme%2Fshops"},
		{"Gitea", "https://git.test:3000/tea/acme/shops.git", "", "https://git.test:3000/tea/api/v1/repos/acme/shops"},
		{"Forgejo", "https://[::1]:3000/acme/shops", "", "https://[::1]:3000/api/v1/repos/acme/shops"},
		{"Gitea", "https://git.test/shops.git", "", ""},
		{"Gitea", "/srv/acme/shops", "", ""},
	} {
		got, err := targetOf(sourceAt(row.provider, row.url, row.apiURL))
		if strings.TrimSuffix(got.url, "/statuses/") != row.want || (err != nil) != (row.want == "") {
			t.Errorf("%s: %s, %v", row.url, got.url, err)
		}
	}
}

// Fields and states are those of repos/create-commit-status in GitHub's OpenAPI description, and of GitLab's
// lib/api/commit_statuses.rb.
func TestMessage(t *testing.T) {
	for provider, want := range map[string]string{
		"GitHub": `{"state":"pending","description":"wave 1","target_url":"HUB/ui/rollouts/r-a","context":"atoll/fleet"} failure failure error success`,
		"GitLab": `{"state":"running","description":"r is rolling out","target_url":"HUB/ui/rollouts/r-a","name":"atoll/fleet","ref":"main"} failed failed canceled success`,
	} {
		to := checktest.Must(targetOf(sourceAt(provider, "https://git.test/a/b", "")))
		commit := api.ReportedCommit{Release: "r", Rollout: "r-a", State: api.CommitRollingOut, Description: "wave 1"}
		got := string(checktest.Must(json.Marshal(to.message(commit, "HUB"))))
		for _, state := range []string{api.CommitRefused, api.CommitHalted, api.CommitReplaced, api.CommitDone} {
			got += " " + to.message(api.ReportedCommit{State: state}, "HUB").State
		}
		if got != want {
			t.Errorf("%s: %s", provider, got)
		}
	}
}

func TestPost(t *testing.T) {
	for _, row := range []struct {
		status     int
		body, want string
	}{
		{201, `{}`, "posted"},
		{400, `{"message": "Cannot transition status via :run from :running (Reason(s): ...)"}`, "posted"},
		{400, `{"message": {"target_url": ["is blocked"]}}`, "is blocked"},
		{401, `{"message": "no token tulip"}`, "no token [redacted]; try: store a token"},
		{301, `{}`, "follows no redirect"},
		{200, `<html>`, "login page"},
		{502, `<html>`, "502 Bad Gateway; try: wait"},
	} {
		host := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if got := r.Method + " " + r.RequestURI + " " + r.Header.Get("Authorization"); got != "POST /api/v4/projects/a%2Fb/statuses/c0ffee Bearer tulip" {
				t.Errorf("the request is %s", got)
			}
			if row.body[0] == '{' {
				w.Header().Set("Content-Type", "application/json")
			}
			w.Header().Set("Location", "/moved")
			w.WriteHeader(row.status)
			fmt.Fprint(w, row.body)
		}))
		t.Cleanup(host.Close)
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: host.Certificate().Raw})
		c := checktest.Must(newClient(map[string][]byte{"password": []byte("tulip\r\n"), "ca.crt": ca}))
		got := "posted"
		_, err := c.post(t.Context(), checktest.Must(targetOf(sourceAt("GitLab", host.URL+"/a/b.git", ""))), "c0ffee", message{})
		if err != nil {
			got = explain(err)
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("%d %s: %s", row.status, row.body, got)
		}
	}
}

func TestUnusableSecrets(t *testing.T) {
	for _, secret := range []map[string][]byte{{"token": []byte("a")}, {"password": []byte("Bearer a")}, {"password": []byte("a"), "ca.crt": []byte("a")}} {
		if _, err := newClient(secret); err == nil {
			t.Errorf("%s is accepted", secret)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	for want, header := range map[time.Duration]http.Header{
		0:               {"X-Ratelimit-Remaining": {"7"}, "X-Ratelimit-Reset": {"1120"}},
		time.Minute:     {"Retry-After": {"60"}},
		2 * time.Minute: {"X-Ratelimit-Remaining": {"0"}, "X-Ratelimit-Reset": {"1120"}},
		maxRetryAfter:   {"Retry-After": {"99999999999999"}},
	} {
		if got := retryAfter(header, time.Unix(1000, 0)); got != want {
			t.Errorf("%v: %s, want %s", header, got, want)
		}
	}
}
