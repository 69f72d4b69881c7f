package pull_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/hub/source/pull"
)

// record counts pulls and says when they were.
type record struct {
	mu   sync.Mutex
	at   map[string][]time.Duration
	from time.Time
	fail bool
}

func (r *record) pull(_ context.Context, name string) (string, bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at[name] = append(r.at[name], time.Since(r.from))
	if r.fail {
		return "", false, errors.New("unreachable")
	}
	return "c", false, nil
}

func (r *record) count(name string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.at[name])
}

// run starts a Puller in a bubble of time and stops it at the end.
func run(t *testing.T, test func(t *testing.T, p *pull.Puller, r *record)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &record{at: map[string][]time.Duration{}, from: time.Now()}
		p := pull.New(pull.Config{Pull: r.pull, Log: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- p.Run(ctx, func() {}) }()
		test(t, p, r)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func wait(d time.Duration) {
	time.Sleep(d) // the bubble's time
	synctest.Wait()
}

func TestInterval(t *testing.T) {
	run(t, func(t *testing.T, p *pull.Puller, r *record) {
		p.Set(t.Context(), "a", pull.Source{Interval: time.Minute})
		p.Set(t.Context(), "b", pull.Source{Interval: time.Millisecond})
		wait(100 * time.Minute)
		if n := r.count("a"); n < 90 || n > 115 {
			t.Errorf("%d pulls in 100 minutes", n)
		}
		if n := r.count("b"); n > 800 {
			t.Errorf("%d pulls in 100 minutes with the shortest interval", n)
		}
		spread := map[time.Duration]bool{}
		for i, at := range r.at["a"] {
			if i > 0 {
				spread[(at - r.at["a"][i-1]).Round(time.Second)] = true
			}
		}
		if len(spread) < 10 {
			t.Errorf("no chance in the intervals: %v", spread)
		}
		n := r.count("a")
		p.Set(t.Context(), "a", pull.Source{Interval: time.Minute})
		wait(time.Second)
		if r.count("a") > n+1 {
			t.Error("a source that did not change was asked anew")
		}
		p.Remove(t.Context(), "a")
		wait(time.Second)
		n = r.count("a")
		wait(10 * time.Minute)
		if r.count("a") != n {
			t.Error("a removed source is still asked")
		}
	})
}

func TestFailuresAreAskedEverMoreSeldom(t *testing.T) {
	run(t, func(t *testing.T, p *pull.Puller, r *record) {
		r.fail = true
		p.Set(t.Context(), "a", pull.Source{Interval: time.Minute})
		wait(24 * time.Hour)
		if n := r.count("a"); n < 20 || n > 45 {
			t.Errorf("%d pulls of a dead source in a day", n)
		}
		r.mu.Lock()
		r.fail = false
		r.mu.Unlock()
		n := r.count("a")
		p.Kick(t.Context(), "a")
		wait(5 * time.Second)
		if r.count("a") != n+1 {
			t.Error("a webhook did not ask at once")
		}
		wait(10 * time.Minute)
		if r.count("a") < n+8 {
			t.Error("the source is back, but asked seldom still")
		}
	})
}

func TestManyWebhooksAreFewPulls(t *testing.T) {
	run(t, func(t *testing.T, p *pull.Puller, r *record) {
		p.Set(t.Context(), "a", pull.Source{Interval: time.Hour, Secret: "s"})
		wait(time.Second)
		for range 1000 {
			p.Kick(t.Context(), "a")
			p.Kick(t.Context(), "unknown")
		}
		wait(30 * time.Second)
		if n := r.count("a"); n < 2 || n > 4 {
			t.Errorf("%d pulls for 1000 webhooks", n)
		}
	})
}

func TestWebhooks(t *testing.T) {
	run(t, func(t *testing.T, p *pull.Puller, r *record) {
		p.Set(t.Context(), "fleet", pull.Source{Interval: time.Hour, Secret: "s3cret"})
		p.Set(t.Context(), "open", pull.Source{Interval: time.Hour})
		wait(10 * time.Second)
		const body = `{"ref":"refs/heads/main"}`
		mac := func(secret string) string {
			m := hmac.New(sha256.New, []byte(secret))
			m.Write([]byte(body))
			return hex.EncodeToString(m.Sum(nil))
		}
		for name, row := range map[string]struct {
			source, header, value string
			status                int
		}{
			"github":            {"fleet", "X-Hub-Signature-256", "sha256=" + mac("s3cret"), 202},
			"gitea":             {"fleet", "X-Gitea-Signature", mac("s3cret"), 202},
			"forgejo":           {"fleet", "X-Forgejo-Signature", mac("s3cret"), 202},
			"gitlab":            {"fleet", "X-Gitlab-Token", "s3cret", 202},
			"wrong secret":      {"fleet", "X-Hub-Signature-256", "sha256=" + mac("other"), 403},
			"wrong token":       {"fleet", "X-Gitlab-Token", "s3cre", 403},
			"no signature":      {"fleet", "X-Other", "x", 403},
			"not hexadecimal":   {"fleet", "X-Gitea-Signature", "zz", 403},
			"half a signature":  {"fleet", "X-Gitea-Signature", mac("s3cret")[:10], 403},
			"source without":    {"open", "X-Hub-Signature-256", "sha256=" + mac(""), 403},
			"token for without": {"open", "X-Gitlab-Token", "x", 403},
			"no source":         {"nobody", "X-Hub-Signature-256", "sha256=" + mac(""), 403},
		} {
			req := httptest.NewRequest(http.MethodPost, "/v1/webhooks/"+row.source, strings.NewReader(body))
			req.Header.Set(row.header, row.value)
			w := httptest.NewRecorder()
			before := r.count(row.source)
			p.Handler().ServeHTTP(w, req)
			wait(10 * time.Second)
			if w.Code != row.status || (r.count(row.source) > before) != (row.status == 202) {
				t.Errorf("%s: status %d, %d pulls more", name, w.Code, r.count(row.source)-before)
			}
		}
		long := httptest.NewRequest(http.MethodPost, "/v1/webhooks/fleet", strings.NewReader(strings.Repeat("x", 27<<20)))
		w := httptest.NewRecorder()
		if p.Handler().ServeHTTP(w, long); w.Code != 403 {
			t.Errorf("27 MiB: %d", w.Code)
		}
	})
}

// Nothing but the secret opens the door, and only that of its own source.
func FuzzWebhook(f *testing.F) {
	const secret = "s3cret"
	sign := func(body string) string {
		m := hmac.New(sha256.New, []byte(secret))
		m.Write([]byte(body))
		return hex.EncodeToString(m.Sum(nil))
	}
	f.Add("/v1/webhooks/fleet", "X-Hub-Signature-256", "sha256="+sign("{}"), "{}")
	f.Add("/v1/webhooks/fleet", "X-Gitea-Signature", sign("{}"), "[]")
	f.Add("/v1/webhooks/", "X-Gitlab-Token", secret, "")
	f.Fuzz(func(t *testing.T, path, header, value, body string) {
		p := pull.New(pull.Config{})
		p.Set(t.Context(), "fleet", pull.Source{Secret: secret})
		r, w := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)), httptest.NewRecorder()
		r.URL.Path = path
		r.Header.Set(header, value)
		p.Handler().ServeHTTP(w, r)
		may := strings.HasSuffix("/"+path, "/fleet") && (value == secret || strings.HasSuffix(strings.ToLower(value), sign(body)))
		if w.Code != http.StatusForbidden && (w.Code != http.StatusAccepted || !may) {
			t.Errorf("answered with %d", w.Code)
		}
	})
}
