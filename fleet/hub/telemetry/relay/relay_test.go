package relay_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/atollhq/atoll/fleet/hub/telemetry/relay"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
)

const perNode = 25 // series in the default set

// hub is a relay with its database, and the uplink of the site store-1.
type hub struct {
	t                   *testing.T
	metricsURL, logsURL string
	headersFile         string
	sink                telemetrytest.Sink
	relay               *relay.Relay
	marks               map[string][]byte
	cut, loseAnswers    bool
	sentBytes           int64
}

// newHub sends metrics to its sink if metricsURL is empty.
func newHub(t *testing.T, metricsURL string) *hub {
	h := &hub{t: t, metricsURL: metricsURL, marks: map[string][]byte{}}
	server := httptest.NewServer(&h.sink)
	t.Cleanup(server.Close)
	if h.logsURL = server.URL + "/v1/logs"; metricsURL == "" {
		h.metricsURL = server.URL + "/write"
	}
	h.restart()
	return h
}

func (h *hub) restart() {
	metrics, err := relay.NewReceiver("metrics", h.metricsURL, h.headersFile)
	logs, logsErr := relay.NewReceiver("logs", h.logsURL, "")
	if err := errors.Join(err, logsErr); err != nil {
		h.t.Fatal(err)
	}
	h.relay = relay.New(relay.Config{Metrics: metrics, Logs: logs, Marks: h, Now: time.Now, Log: slog.New(slog.DiscardHandler)})
}

func (h *hub) Load(_ context.Context, site string) ([]byte, error) { return h.marks[site], nil }

func (h *hub) Save(_ context.Context, site string, data []byte) error {
	h.marks[site] = data
	return nil
}

func (h *hub) RoundTrip(r *http.Request) (*http.Response, error) {
	h.sentBytes += r.ContentLength
	w := httptest.NewRecorder()
	h.relay.ServeSite(w, r, "store-1")
	if h.loseAnswers {
		h.cut = true
		return nil, io.ErrUnexpectedEOF
	}
	return w.Result(), nil
}

func (h *hub) site(began time.Time, nodes ...string) *telemetrytest.Site {
	uplink := ship.Hub{Transport: h, URL: "http://hub/", Online: func() bool { return !h.cut }, BytesPerSecond: func() int64 { return 0 }}
	return telemetrytest.NewSite(h.t, uplink, began, nodes...)
}

// post sends one batch as a site could, whatever it holds.
func (h *hub) post(stream telemetry.Stream, plain []byte) (o telemetry.Outcome) {
	body := telemetry.EncodeRequest([]telemetry.Batch{{Node: "n1", Stream: stream, Last: uint64(h.sentBytes), Data: telemetry.Compress(plain)}})
	response, _ := h.RoundTrip(httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body)))
	if response.StatusCode != http.StatusNoContent {
		if err := json.NewDecoder(response.Body).Decode(&[]*telemetry.Outcome{&o}); err != nil {
			h.t.Fatal(response.Status, err)
		}
	}
	return o
}

func (h *hub) wantLogs(s *telemetrytest.Site) {
	h.t.Helper()
	for node, want := range s.Logged {
		if got := h.sink.Lines("store-1/" + node + "/shop/pos/app"); !slices.Equal(got, want) {
			h.t.Errorf("%s has logged %d lines, and %d arrived", node, len(want), len(got))
		}
	}
}

// trade lets minutes pass in which each node logs a line.
func trade(s *telemetrytest.Site, minutes int) {
	for range minutes {
		for node := range s.Nodes {
			s.Log(node, fmt.Sprint("sale ", len(s.Logged[node])))
		}
		s.Minute()
	}
}

// cutAndReboot lasts 10 minutes longer than the cut. The cut swallows the answer to a request that the receivers have
// taken, and both the nodes and the hub restart before the site repeats that request.
func cutAndReboot(h *hub, s *telemetrytest.Site, minutes int) {
	trade(s, 4)
	h.loseAnswers = true
	trade(s, 2)
	h.loseAnswers = false
	trade(s, minutes/2)
	s.Reboot()
	h.restart()
	trade(s, minutes/2)
	h.cut = false
	trade(s, 4)
}

func prometheus(t *testing.T, config string) *telemetrytest.Prometheus {
	return telemetrytest.StartPrometheus(t, telemetrytest.Network{}, porttest.Reserve(t).String(), config)
}

func series(millis int64, labels ...string) []byte {
	s := telemetry.Series{Samples: []telemetry.Sample{{Millis: millis, Value: 1}}}
	for pair := range slices.Chunk(labels, 2) {
		s.Labels = append(s.Labels, telemetry.Label{Name: pair[0], Value: pair[1]})
	}
	return telemetry.EncodeSeries([]telemetry.Series{s})
}

func wantStatus(t *testing.T, s *telemetrytest.Site, parts ...string) {
	t.Helper()
	status := s.Status()
	if slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(status, p) }) || (len(parts) == 0 && status != "") {
		t.Errorf("the status is %q, want %q", status, parts)
	}
}

func TestNoLineIsLostOrDoubled(t *testing.T) {
	h := newHub(t, "")
	s := h.site(time.Now().Add(-time.Hour), "n1", "n2")
	cutAndReboot(h, s, 4)
	h.wantLogs(s)
	wantStatus(t, s)
}

func TestTwoHourCutLeavesNoGapInPrometheus(t *testing.T) {
	p := prometheus(t, telemetrytest.LateSamples)
	h, now := newHub(t, p.WriteURL()), time.Now()
	s := h.site(now.Add(-130*time.Minute), "n1", "n2", "n3")
	h.post(telemetry.NodeMetrics, series(now.UnixMilli(), "__name__", "meanwhile")) // as other sites move Prometheus's clock on
	cutAndReboot(h, s, 120)
	h.wantLogs(s)
	wantStatus(t, s)
	results := p.Query(`{site="store-1",__name__=~"atoll_.*"}[3h]`, now)
	for _, r := range results {
		if len(r.Values) != 130 {
			t.Errorf("%v has %d of 130 samples", r.Metric, len(r.Values))
		}
	}
	if t.Logf("%d series of 130 samples, %d lines a node", len(results), len(s.Logged["n1"])); len(results) != 3*perNode {
		t.Errorf("want %d series a node", perNode)
	}
}

func TestPrometheusRefusesABacklog(t *testing.T) {
	for name, config := range map[string]string{"default": "", "short window": "storage: {tsdb: {out_of_order_time_window: 70m}}"} {
		t.Run(name, func(t *testing.T) {
			p := prometheus(t, config)
			h, now := newHub(t, p.WriteURL()), time.Now()
			s := h.site(now.Add(-130*time.Minute), "n1")
			h.post(telemetry.NodeMetrics, series(now.UnixMilli(), "__name__", "meanwhile"))
			h.cut = true
			trade(s, 126)
			h.cut = false
			trade(s, 4)
			wantStatus(t, s, "samples of node-metrics were refused", "out_of_order_time_window")
			t.Log(s.Status())
			stored := 0
			for _, r := range p.Query(`{__name__=~"atoll_.*"}[3h]`, now) {
				stored += len(r.Values)
			}
			refused := h.relay.Counts()["metrics"].Refused
			counted := p.Value(`atoll_telemetry_dropped_total{reason="refused",signal="metrics"}`, now)
			if counted != fmt.Sprint(refused) || stored+int(refused) != 130*perNode {
				t.Errorf("of %d samples Prometheus has %d, the hub counts %d as refused, and the node %s", 130*perNode, stored, refused, counted)
			}
		})
	}
}

func TestReceiverThatIsDownLosesNothing(t *testing.T) {
	for status, want := range map[int32]string{503: "check the receiver", 429: "429", 401: "headers-file", 404: "remote-write-receiver", 302: "302"} {
		h := newHub(t, "")
		s := h.site(time.Now().Add(-time.Hour), "n1")
		h.sink.Status.Store(status)
		trade(s, 2)
		wantStatus(t, s, "node-metrics wait in the spools", "logs wait in the spools", want)
		h.sink.Status.Store(0)
		trade(s, 2)
		h.wantLogs(s)
		if wantStatus(t, s); h.relay.Counts()["metrics"].Forwarded != 4*perNode {
			t.Errorf("after %d: %+v", status, h.relay.Counts())
		}
	}
}

// slowMarks is the database of a hub that is overloaded.
type slowMarks struct{ relay.MarkStore }

func (slowMarks) Load(context.Context, string) ([]byte, error) {
	time.Sleep(time.Minute)
	return nil, nil
}

func TestOverloadedHubPostponesAndNamesItself(t *testing.T) {
	h := newHub(t, "")
	logs, err := relay.NewReceiver("logs", h.logsURL, "")
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		h.relay = relay.New(relay.Config{Logs: logs, Marks: slowMarks{}, Now: time.Now, Log: slog.New(slog.DiscardHandler)})
		if o := h.post(telemetry.PodLogs, nil); !o.Retry || !strings.HasPrefix(o.Cause, "the hub or its receiver") {
			t.Errorf("%+v", o)
		}
	})
}

func TestPlainHTTPToATLSPortLosesNothing(t *testing.T) {
	receiver := httptest.NewTLSServer(http.NotFoundHandler())
	defer receiver.Close()
	h := newHub(t, strings.Replace(receiver.URL, "https", "http", 1)+"/write")
	if o := h.post(telemetry.NodeMetrics, series(0, "__name__", "sales")); !o.Retry {
		t.Errorf("%+v", o)
	}
}

func noise(bytes int) (lines []string) {
	for range bytes / 1000 {
		var line strings.Builder
		for line.Len() < 1000 {
			line.WriteString(rand.Text())
		}
		lines = append(lines, line.String())
	}
	return lines
}

func TestBudgetHoldsLogsBackAndASpoolOverflows(t *testing.T) {
	h := newHub(t, "")
	s := h.site(time.Now().Add(-time.Hour), "n1")
	s.Settings.BytesPerDay, s.Settings.SpoolBytes = 12_000_000, 1<<20
	for range 10 {
		s.Log("n1", noise(200_000)...)
		s.Minute()
	}
	wantStatus(t, s, "budget of 12000000 bytes a day is used up, so logs wait", "spool of logs was full", "spoolBytes")
	if allowed := int64(12_000_000 / 24 * 70 / 60); h.sentBytes > allowed || h.relay.Counts()["metrics"].Forwarded != 10*perNode {
		t.Errorf("%d bytes sent of %d allowed; %+v", h.sentBytes, allowed, h.relay.Counts())
	}
	s.Settings.BytesPerDay = 1e12
	s.Minute()
	s.Minute()
	wantStatus(t, s, fmt.Sprintf("dropped %d log lines", len(s.Logged["n1"])-len(h.sink.Lines("store-1/n1/shop/pos/app"))))
}

func TestHubWithoutAReceiverOfLogs(t *testing.T) {
	h := newHub(t, "")
	h.logsURL = ""
	h.restart()
	s := h.site(time.Now().Add(-time.Hour), "n1")
	s.Log("n1", noise(100_000)...)
	trade(s, 30)
	wantStatus(t, s, "logs wait in the spools: the hub has no receiver for logs", "--logs-url")
	if h.sentBytes > 6*70_000 || h.relay.Counts()["metrics"].Forwarded != 30*perNode {
		t.Errorf("%d bytes sent; %+v", h.sentBytes, h.relay.Counts())
	}
}

func TestSiteWritesOnlyItsOwnSeries(t *testing.T) {
	var got []byte
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got, _ = s2.Decode(nil, body)
	}))
	defer receiver.Close()
	h, now := newHub(t, receiver.URL+"/write"), time.Now().UnixMilli()
	h.post(telemetry.PodMetrics, series(now, "__name__", "sales", "site", "store-2"))
	if !bytes.Contains(got, []byte("\x04site\x12\x07store-1")) || !bytes.Contains(got, []byte("\x0dexported_site\x12\x07store-2")) {
		t.Errorf("the receiver got %q", got)
	}
	for want, plain := range map[string][]byte{
		`label "site" is invalid`:  series(now, "__name__", "sales", "site", "store-2", "site", "store-2"),
		`label "a=" is invalid`:    series(now, "__name__", "sales", "a=", "b"),
		"no valid name":            series(now, "__name__", `sales{site="store-2"}`),
		"ahead of the hub's clock": series(now+3600_000, "__name__", "sales"),
		"malformed":                []byte("junk"),
	} {
		got = nil
		if o := h.post(telemetry.PodMetrics, plain); o.Refused != 1 || !strings.Contains(o.Cause, want) || got != nil {
			t.Errorf("want %q: %+v, and the receiver got %q", want, o, got)
		}
	}
}

func TestAnswersOfAReceiverOfLogs(t *testing.T) {
	lines := telemetry.EncodeLogs([]telemetry.Log{{Lines: []telemetry.Line{{Text: "\xff"}, {}, {}}}})
	for answer, want := range map[string]telemetry.Outcome{
		"":                               {},
		"\x0a\x06\x12\x04note":           {},
		"\x0a\x07\x08\x02\x12\x03old":    {Refused: 2, Cause: "the receiver of logs says: old", Remedy: "read the receiver's log"},
		"<html><body>Sign in</body>....": {Retry: true, Cause: "the receiver of logs answers 200 OK with a web page", Remedy: "correct the hub's --logs-url"},
	} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) }))
		h := newHub(t, "")
		h.logsURL = receiver.URL + "/v1/logs"
		h.restart()
		if got := h.post(telemetry.PodLogs, lines); got != want {
			t.Errorf("%q: %+v", answer, got)
		}
		receiver.Close()
	}
}

func TestCredentials(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			http.Error(w, r.Header.Get("Authorization"), http.StatusUnauthorized)
		}
	}))
	defer receiver.Close()
	h := newHub(t, receiver.URL+"/write?key=SECRET")
	h.headersFile = filepath.Join(t.TempDir(), "headers")
	write := func(text string) {
		if err := os.WriteFile(h.headersFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("Authorization: Bearer SECRET")
	h.restart()
	write("\uFEFF# rotated\rAuthorization: Bearer new\r\n")
	sample := series(time.Now().UnixMilli(), "__name__", "sales")
	first, second := h.post(telemetry.PodMetrics, sample), h.post(telemetry.PodMetrics, sample)
	receiver.Close()
	third := h.post(telemetry.PodMetrics, sample)
	if all := fmt.Sprint(first, second, third); !first.Retry || second.Retry || !third.Retry || strings.Contains(all, "SECRET") {
		t.Error(all)
	}
	write("# empty\n")
	if _, err := relay.NewReceiver("metrics", h.metricsURL, h.headersFile); err == nil {
		t.Error("a file without a header is accepted")
	}
	write("SECRET\n")
	for _, address := range []string{"", "SECRET", "https://a:SECRET@example.com/write", "https://example.com", "https://example.com/write"} {
		if _, err := relay.NewReceiver("metrics", address, h.headersFile); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: %v", address, err)
		}
	}
}
