package commitstatus

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
)

func mockHost(t *testing.T, provider string, answer func(message) (status int, body string)) (*client, target) {
	t.Helper()
	host := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		status, body := answer(m)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(host.Close)
	return &client{token: "tulip", http: host.Client()}, checktest.Must(targetOf(sourceAt(provider, host.URL+"/a/b.git", "")))
}

// The mock chooses a pipeline as GitLab's Ci::CreateCommitStatusService does.
func TestGitLabKeepsThePipeline(t *testing.T) {
	var mu sync.Mutex
	jobs, newest, down := map[int64]string{1: ""}, int64(1), false
	c, to := mockHost(t, api.ProviderGitLab, func(m message) (int, string) {
		mu.Lock()
		defer mu.Unlock()
		if m.Pipeline == 0 {
			m.Pipeline = newest
		}
		switch state, exists := jobs[m.Pipeline]; {
		case down:
			return 502, `{}`
		case !exists:
			return 404, `{"message": "404 Pipeline for pipeline_id, sha and ref Not Found"}`
		case state == "running" && m.State == state:
			return 400, `{"message": "Cannot transition status via :run from :running"}`
		}
		jobs[m.Pipeline] = m.State
		return 201, fmt.Sprintf(`{"id": 93, "pipeline_id": %d}`, m.Pipeline)
	})
	commit := api.ReportedCommit{Commit: "c0ffee"}
	for i, step := range []struct {
		before      func()
		state, want string
	}{
		{func() {}, api.CommitRollingOut, "map[1:running] 1 true"},
		{func() { jobs[2], newest = "", 2 }, api.CommitRollingOut, "map[1:running 2:] 1 true"},
		{func() { down = true }, api.CommitDone, "map[1:running 2:] 1 false"},
		{func() { down = false }, api.CommitDone, "map[1:success 2:] 1 true"},
		{func() { delete(jobs, 1) }, api.CommitUndone, "map[2:] 0 false"},
		{func() {}, api.CommitUndone, "map[2:failed] 2 true"},
	} {
		mu.Lock()
		step.before()
		mu.Unlock()
		var err error
		commit.State = step.state
		commit.Pipeline, err = c.post(t.Context(), to, commit.Commit, to.message(commit, "HUB"))
		mu.Lock()
		got := fmt.Sprint(jobs, commit.Pipeline, err == nil)
		mu.Unlock()
		if got != step.want {
			t.Fatalf("step %d: %s, want %s (%v)", i, got, step.want, err)
		}
	}

	released := facts{releases: []release{{name: "r", number: 1, commit: commit.Commit}}}
	if got := update(api.CommitStatusReport{Commits: []api.ReportedCommit{commit}}, released).Commits; len(got) != 1 || got[0].Pipeline != 2 {
		t.Errorf("a new release of the commit forgets the pipeline: %+v", got)
	}
}

func TestGitHubRateLimitsWithoutHeaders(t *testing.T) {
	for _, row := range []struct {
		status  int
		text    string
		limited bool
	}{
		{403, "You have exceeded a secondary rate limit. Please wait a few minutes before you try again.", true},
		{403, "You have triggered an abuse detection mechanism.", true},
		{429, "", true},
		{403, "Resource not accessible by personal access token", false},
	} {
		c, to := mockHost(t, api.ProviderGitHub, func(message) (int, string) { return row.status, `{"message": "` + row.text + `"}` })
		var o outbox
		now, report := time.Unix(0, 0), &api.CommitStatusReport{Commits: make([]api.ReportedCommit, 1)}
		for _, minutes := range []time.Duration{1, 2, 4, 8, 16, 32, 60} {
			_, err := c.post(t.Context(), to, "c0ffee", message{})
			o.record(report, 0, err, now)
			pause := o.notBefore.Sub(now)
			if (pause == minutes*time.Minute) != row.limited || strings.Contains(report.Message, "try: wait") != row.limited {
				t.Errorf("%d %s: a pause of %s, and %s", row.status, row.text, pause, report.Message)
			}
		}
	}
}
