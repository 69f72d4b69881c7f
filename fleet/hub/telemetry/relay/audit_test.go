package relay_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
)

const auditSource, gapSource = "store-1/n1///kubernetes.audit", "store-1/n1///atoll.audit-gaps"

func (h *hub) wantAudit(want ...string) {
	h.t.Helper()
	if got, gaps := h.sink.Lines(auditSource), h.sink.Lines(gapSource); !slices.Equal(got, want) || len(gaps) > 0 {
		h.t.Errorf("%d of %d events arrived, with the gaps %v", len(got), len(want), gaps)
	}
}

func wantInStatus(t *testing.T, s *telemetrytest.Site, text string) {
	t.Helper()
	if !strings.Contains(s.Status(), text) {
		t.Errorf("the status lacks %q:\n%s", text, s.Status())
	}
}

func TestAuditIsOptInAndArrivesOnce(t *testing.T) {
	h := newHub(t, "")
	s := h.site(time.Now().Add(-time.Hour), "n1")
	first := s.Audit("n1", "first")
	trade(s, 2)
	h.wantAudit()

	s.Settings.Audit, h.loseAnswers = true, true
	trade(s, 2)
	second := s.Audit("n1", "second")
	s.Reboot()
	h.restart()
	h.cut, h.loseAnswers = false, false
	trade(s, 2)
	h.wantAudit(first, second)
	h.wantLogs(s)
}

func TestAuditOutlastsFullSpoolsAndPrecedesPodLogs(t *testing.T) {
	h := newHub(t, "")
	s := h.site(time.Now().Add(-time.Hour), "n1")
	s.Settings.Audit, s.Settings.SpoolBytes, s.Settings.BytesPerDay, h.cut = true, 128<<10, 500_000, true
	var want []string
	for range 12 {
		want = append(want, s.Audit("n1", "event"))
		noise := make([]string, 1500)
		for i := range noise {
			noise[i] = rand.Text()
		}
		s.Log("n1", noise...)
		s.Minute()
	}
	wantInStatus(t, s, "the spool of logs was full")
	wantInStatus(t, s, "new events wait in the log's files")
	h.cut = false
	for range 4 {
		s.Minute()
	}
	wantInStatus(t, s, "is used up, so logs wait")
	h.wantAudit(want...)
}

func TestAuditGapsReachTheStoreAndTheStatus(t *testing.T) {
	for cause, lose := range map[string]func(*hub, *telemetrytest.Site){
		"refused by the receiver": func(h *hub, _ *telemetrytest.Site) { h.sink.Status.Store(http.StatusBadRequest) },
		"deleted":                 func(_ *hub, s *telemetrytest.Site) { checktest.NoError(t, os.Remove(s.AuditFile("n1"))) },
	} {
		h := newHub(t, "")
		s := h.site(time.Now().Add(-48*time.Hour), "n1")
		s.Settings.Audit = true
		s.Audit("n1", "first")
		trade(s, 2)
		s.Audit("n1", "lost")
		lose(h, s)
		trade(s, 4)
		h.sink.Status.Store(0)
		s.Reboot()
		trade(s, 4)
		if gaps := h.sink.Lines(gapSource); len(gaps) != 1 || !strings.Contains(gaps[0], cause) {
			t.Errorf("%s: %v", cause, gaps)
		}
		wantInStatus(t, s, cause)
		s.Now = s.Now.Add(24 * time.Hour)
		trade(s, 2)
		if s.Status() != "" {
			t.Errorf("a day later: %s", s.Status())
		}
	}
}

func TestOnlyTheAuditStreamIsMarked(t *testing.T) {
	h, bodies := newHub(t, ""), make(chan []byte, 1)
	store := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { bodies <- checktest.Must(io.ReadAll(r.Body)) }))
	defer store.Close()
	h.logsURL = store.URL + "/v1/logs"
	h.restart()
	for _, stream := range []telemetry.Stream{telemetry.PodLogs, telemetry.Audit} {
		h.post(stream, telemetry.EncodeLogs([]telemetry.Log{{Container: "kubernetes.audit", Lines: []telemetry.Line{{Text: "{}"}}}}))
		body := <-bodies
		if bytes.Contains(body, []byte("service.namespace")) != (stream == telemetry.Audit) {
			t.Errorf("%s: %q", stream, body)
		}
	}
}
