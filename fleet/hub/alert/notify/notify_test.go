package notify_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/alert/notify"
	"github.com/atollhq/atoll/internal/remedy"
)

const hubURL = "https://hub.example"

func secretOf(pairs ...string) map[string][]byte {
	secret := map[string][]byte{notify.KeySigningSecret: []byte(notify.NewSigningSecret())}
	for i := 0; i < len(pairs); i += 2 {
		secret[pairs[i]] = []byte(pairs[i+1])
	}
	return secret
}

func webhook(t *testing.T, format string, pairs ...string) *notify.Destination {
	t.Helper()
	d, err := notify.NewDestination(&api.ReceiverSpec{Webhook: &api.WebhookReceiver{Format: format}}, secretOf(pairs...), hubURL)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func message(summary string) alert.Message {
	at := time.Date(2027, 1, 9, 3, 0, 0, 0, time.UTC)
	return alert.Message{ID: "msg_1", Event: alert.Firing, At: at, View: alert.View{Alert: alertapi.Alert{
		ID: "a1", Type: alertapi.NodeDown, Severity: alertapi.Critical, Summary: summary, Remedy: "Look.", Since: at, Path: "/ui/sites/s",
		Site: "s", Subject: "n2", Sites: 1, Count: 1, Problems: []alertapi.Problem{{Site: "s", Subject: "n2", Text: summary}},
	}}}
}

// request is the last one that a server got.
type request struct {
	*http.Request
	body string
}

func record(t *testing.T) (url string, last *request) {
	last = &request{}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a short body fails the comparison
		*last = request{r, string(body)}
	}))
	t.Cleanup(server.Close)
	return server.URL, last
}

func TestChatText(t *testing.T) {
	url, got := record(t)
	m := message("s: <!channel> @here [pay](https://x.example) a&b pos@sha256:1")
	if err := webhook(t, api.WebhookFormatText, "url", "\ufeff"+url+"\r\n", "token", "t0ken\n").PostWebhook(t.Context(), m, m.At); err != nil {
		t.Fatal(err)
	}
	var body map[string]string
	if err := json.Unmarshal([]byte(got.body), &body); err != nil {
		t.Fatal(err)
	}
	want := "[CRITICAL] s: &lt;!channel&gt; @\u200bhere [pay]\u200b(https://x.example) a&amp;b pos@sha256:1\n" +
		"Since 2027-01-09 03:00 UTC.\nWhat to do: Look.\nhttps://hub.example/ui/sites/s"
	if len(body) != 1 || body["text"] != want || got.Header.Get("Authorization") != "Bearer t0ken" {
		t.Errorf("got %q with %v", body, got.Header)
	}
}

func TestSigningSecretRotation(t *testing.T) {
	url, got := record(t)
	old, next, m := notify.NewSigningSecret(), notify.NewSigningSecret(), message("x")
	signature := func(secret string) string {
		if err := webhook(t, "", "url", url, notify.KeySigningSecret, secret).PostWebhook(t.Context(), m, m.At); err != nil {
			t.Fatal(err)
		}
		return got.Header.Get("Webhook-Signature")
	}
	if a, b, both := signature(old), signature(next), signature(old+"\n"+next+"\n"); a == b || both != a+" "+b {
		t.Errorf("signatures %q and %q, together %q", a, b, both)
	}
}

func TestFailuresKeepCredentialsOut(t *testing.T) {
	const path, password = "/hooks/T0PSECRETPATH?sig=T0PSECRETQUERY", "T0PSECRETPASSWORD"
	status := 0
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, given, _ := r.BasicAuth()
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "no hook %s\nfor %s %s", r.URL, given, strings.Repeat("x", 1<<20))
	})
	server, secure, closed := httptest.NewServer(handler), httptest.NewTLSServer(handler), httptest.NewServer(handler)
	defer server.Close()
	defer secure.Close()
	closed.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}))
	for _, row := range []struct {
		name, url, ca string
		status        int
		cause, remedy string
	}{
		{"not found", server.URL, "", 404, "404 Not Found: no hook /hooks/[redacted]?sig=[redacted] for [redacted]", "check the URL"},
		{"redirect", server.URL, "", 302, "302 Found", "final URL"},
		{"rejected", server.URL, "", 400, "400 Bad Request", "spec.webhook.format"},
		{"refused", closed.URL, "", 0, "connection refused", "receiver runs"},
		{"unknown CA", secure.URL, "", 0, "unknown authority", "ca.crt"},
		{"known CA", secure.URL, ca, 503, "503 Service Unavailable", "keeps trying"},
	} {
		status = row.status
		err := webhook(t, "", "url", row.url+path, "username", "hub", "password", password, "ca.crt", row.ca).PostWebhook(t.Context(), message("x"), time.Now())
		if err == nil {
			t.Fatalf("%s: no error", row.name)
		}
		text := notify.Explain(err)
		if !strings.Contains(text, row.cause) || !strings.Contains(remedy.Of(err), row.remedy) || strings.Contains(text, "T0PSECRET") || len(text) > 500 {
			t.Errorf("%s: %s; try: %s", row.name, text, remedy.Of(err))
		}
		if notify.Rejected(err) != (row.status == 400) || strings.Contains(err.Error(), "no hook") {
			t.Errorf("%s: rejected %v, logged as %v", row.name, notify.Rejected(err), err)
		}
	}
}

func TestInvalidSecrets(t *testing.T) {
	const url = "https://chat.example/T0PSECRET"
	for want, pairs := range map[string][]string{
		"no url":             {},
		`unknown key "URL"`:  {"URL", url},
		"http:// or":         {"url", "chat.example/T0PSECRET"},
		"must be a URL":      {"url", "https://chat.example/T0PSECRET\nb"},
		"must not hold":      {"url", "https://a:T0PSECRET@chat.example"},
		"either token":       {"url", url, "token", "T0PSECRET", "username", "a", "password", "b"},
		"need each other":    {"url", url, "password", "T0PSECRET"},
		"one word":           {"url", url, "token", "Bearer T0PSECRET"},
		"whsec_":             {"url", url, "signingSecret", "T0PSECRET"},
		"24 to 64 bytes":     {"url", url, "signingSecret", "whsec_YWJj"},
		"remove the key":     {"url", url, "signingSecret", ""},
		"no PEM certificate": {"url", url, "ca.crt", "T0PSECRET"},
	} {
		_, err := notify.NewDestination(&api.ReceiverSpec{Webhook: &api.WebhookReceiver{}}, secretOf(pairs...), hubURL)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "T0PSECRET") {
			t.Errorf("%q: got %v, want %q", pairs, err, want)
		}
	}
}

func TestAlertmanagerGetsTheNewestState(t *testing.T) {
	url, got := record(t)
	d, err := notify.NewDestination(&api.ReceiverSpec{Alertmanager: &api.AlertmanagerReceiver{URL: url + "/prefix/"}}, nil, hubURL)
	if err != nil {
		t.Fatal(err)
	}
	warning, critical := message("x"), message("x")
	warning.View.Severity, critical.Event, critical.Escalated = alertapi.Warning, alert.Updated, true
	critical.FirstLabels = map[string]string{"shops.example/region": "south"}
	if err := d.PostAlertmanager(t.Context(), []alert.Message{warning, critical}, critical.At); err != nil {
		t.Fatal(err)
	}
	var alerts []struct {
		Labels map[string]string
		EndsAt time.Time
	}
	if err := json.Unmarshal([]byte(got.body), &alerts); err != nil || len(alerts) != 2 || got.URL.Path != "/prefix/api/v2/alerts" {
		t.Fatalf("%s got %s: %v", got.URL, got.body, err)
	}
	const labels = "map[alert_id:a1 alertname:NodeDown hub:https://hub.example node:n2 severity:critical site:s site_shops_example_region:south]"
	if fmt.Sprint(alerts[0].Labels) != labels || !alerts[0].EndsAt.After(critical.At) || alerts[1].EndsAt.After(critical.At) {
		t.Errorf("the critical alert must fire and the warning end: %s", got.body)
	}
}

func FuzzNewDestination(f *testing.F) {
	f.Add("https://chat.example/a%2Fb?c=d", "token", "whsec_YWJj")
	f.Fuzz(func(t *testing.T, url, token, signingSecret string) {
		secret := secretOf("url", url, "token", token, notify.KeySigningSecret, signingSecret)
		if d, err := notify.NewDestination(&api.ReceiverSpec{Webhook: &api.WebhookReceiver{}}, secret, hubURL); (d == nil) == (err == nil) {
			t.Errorf("got %v and %v", d, err)
		}
	})
}
