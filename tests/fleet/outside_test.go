package fleet_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

func startLoopbackHub(t *testing.T, flags ...string) *hubProcess {
	t.Helper()
	h := newHub(t, porttest.Reserve(t).String(), flags...)
	h.listen = h.address
	h.start()
	return h
}

// A hub as the package runs it, with Git as Debian ships it.
func TestOutsideDefaults(t *testing.T) {
	tier.Full(t, time.Minute)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a read-only directory")
	}
	backups := t.TempDir()
	noError(t, syscall.Mount("tmpfs", backups, "tmpfs", syscall.MS_RDONLY, ""))
	t.Cleanup(func() { noError(t, syscall.Unmount(backups, syscall.MNT_DETACH)) })
	h := startLoopbackHub(t, "--backup-dir", backups)
	log, err := os.ReadFile(h.log.Name())
	noError(t, err)
	if strings.Count(string(log), "is not writable") != 1 || !mentions(string(log), "--backup-dir", "ReadWritePaths="+backups+" ") {
		t.Error("the log must name the read-only directory with its remedy, and no other")
	}

	// Whether libcurl's HTTP/2 corrupts a push depends on timing, so the protocol is what can be asserted.
	w := newWorktree(h, "ann")
	w.commit("first", map[string]string{"fleet.yaml": "fleet: 1\n"})
	w.env = append(w.env, "GIT_TRACE_CURL=1", "GIT_TRACE_CURL_NO_DATA=1")
	if trace := w.git("push", "hub", "main"); !strings.Contains(trace, "POST /git/fleet/git-receive-pack HTTP/1.1") {
		t.Errorf("Git did not push over HTTP/1.1:\n%s", trace)
	}
}

// clockBehind returns a URL at which Alertmanager acts as if its clock were behind: all times in a request are later.
func (a *alertmanager) clockBehind(by time.Duration) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.address})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var alerts []struct {
			Labels   map[string]string `json:"labels"`
			StartsAt time.Time         `json:"startsAt"`
			EndsAt   time.Time         `json:"endsAt"`
		}
		readErr := json.NewDecoder(r.Body).Decode(&alerts)
		for i, one := range alerts {
			alerts[i].StartsAt, alerts[i].EndsAt = one.StartsAt.Add(by), one.EndsAt.Add(by)
		}
		body, err := json.Marshal(alerts)
		if err = errors.Join(readErr, err); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		proxy.ServeHTTP(w, r)
	}))
	a.t.Cleanup(server.Close)
	return server.URL
}

func TestAlertsResolveInALaggingAlertmanager(t *testing.T) {
	tier.Soak(t, 3*time.Minute, tier.Alertmanager)
	am := newAlertmanager(t)
	am.start()
	h := startLoopbackHub(t)
	h.kubectl("create", "-f", receiverFile(t, "am", "{alertmanager: {url: '"+am.clockBehind(2*time.Second)+"'}}"))
	site := newScriptedSite(h, "store-1", "region=south")
	site.report(wire.Report{Nodes: threeNodes("n2")})
	am.await("firing", "alertname:NodeDown")
	site.report(wire.Report{Nodes: threeNodes("")})
	repaired := time.Now()
	am.await("resolved", "alertname:NodeDown")
	t.Logf("resolved %s after the repair", time.Since(repaired).Round(time.Second))
}

func TestAlertsFitAChat(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	h, hook := startLoopbackHub(t), newWebhook(t, nil)
	h.kubectl("create", "-f", receiverFile(t, "chat", "{webhook: {format: Text, url: '"+hook.url+"'}, alerts: [AppFailing]}"))
	var sites []*scriptedSite
	for i := range 12 {
		sites = append(sites, newScriptedSite(h, fmt.Sprint("store-", i), "region=south"))
	}
	bundle := wire.Digest("sha256:" + strings.Repeat("a", 64))
	for _, site := range sites {
		site.report(wire.Report{All: true, Apps: []wire.AppStatus{{
			Name: "till", Bundle: bundle, Wanted: bundle, State: wire.StateDegraded, Since: time.Now(),
			Text: "Deployment shop/till: pod till-7d9c6b5f4-x2k8q: CrashLoopBackOff: back-off 5m0s restarting failed " +
				"container=till pod=till-7d9c6b5f4-x2k8q_shop(0b6f3c1e-8a52-4d17-9c3e-5f2a7d41b980)",
		}}})
	}
	eventually(t, 3*time.Minute, "a message", func() error {
		if len(hook.got("")) == 0 {
			return errors.New("none has arrived")
		}
		return nil
	})
	if text := hook.got("")[0].Text; len(text) > 2000 || !mentions(text, "12 sites", "CrashLoopBackOff", "What to do", h.url()) {
		t.Errorf("the text has %d bytes:\n%s", len(text), text)
	}
}
