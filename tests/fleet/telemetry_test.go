package fleet_test

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// hubWithSink starts a hub that forwards both signals to a sink.
func hubWithSink(t *testing.T) (*hubProcess, *telemetrytest.Sink) {
	sink := &telemetrytest.Sink{}
	server := httptest.NewServer(sink)
	t.Cleanup(server.Close)
	h := newHub(t, porttest.Reserve(t).String(), "--metrics-url", server.URL+"/write", "--logs-url", server.URL+"/v1/logs")
	h.start()
	return h, sink
}

// uplink is a site's channel that can lose the hub's answers.
type uplink struct {
	http.RoundTripper
	loseAnswers bool
}

func (u *uplink) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := u.RoundTripper.RoundTrip(r)
	if err == nil && u.loseAnswers {
		return nil, errors.Join(io.ErrUnexpectedEOF, response.Body.Close())
	}
	return response, err
}

func (u *uplink) hub() ship.Hub {
	return ship.Hub{
		Transport: u, URL: channel.BaseURL + wire.PathTelemetry, Online: func() bool { return true }, BytesPerSecond: func() int64 { return 0 },
	}
}

// Real collectors and a real shipper, on a fast clock, send over a simulated site's channel to a built hub.
func TestTelemetry(t *testing.T) {
	tier.Full(t, time.Minute)
	h, sink := hubWithSink(t)
	sim := simulate(h, "store", 1, "region=south")
	line := &uplink{RoundTripper: sim.Transports()[0]}
	site := telemetrytest.NewSite(t, line.hub(), time.Now().Add(-24*time.Hour), "n1", "n2", "n3")

	t.Run("the nodes' own metrics cost at most 2 MB a day", func(t *testing.T) {
		const minutes = 20
		before := sim.Figures()
		for range minutes {
			site.Minute()
		}
		after := sim.Figures()
		perDay := (after.Estimated - before.Estimated) * 24 * 60 / minutes
		t.Logf("three nodes: %d bytes a day with TCP and IP, %d without", perDay, (after.Payload-before.Payload)*24*60/minutes)
		if perDay > 2_000_000 || sink.Others.Load() != 3*minutes/2 || site.Status() != "" {
			t.Errorf("%d writes; %s", sink.Others.Load(), site.Status())
		}
	})

	t.Run("Prometheus sees the sites of its grant", func(t *testing.T) {
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool(t, h.caFile())}}}
		south := h.atoll("fleet", "user", "create", "--role", "viewer", "--sites", "region=south", "south")
		north := h.atoll("fleet", "user", "create", "--role", "viewer", "--sites", "region=north", "north")
		for _, row := range []struct{ token, path, want, not string }{
			{south, "sites", "atoll_site_connected{site=\"store-00000\"} 1\n", "\x00"},
			{south, "sites", `label_region="south"} 1`, "\x00"},
			{south, "sites?selector=region%3Dnorth", "# TYPE", "store"},
			{south, "sites?selector=%3D%3D", "read the selector", "store"},
			{north, "sites", "# TYPE", "store"},
			{"", "sites", `"status":401`, "store"},
			{south, "targets?path=/metrics", `"__metrics_path__":"/sites/store-00000/k8s/metrics"`, "\x00"},
			{north, "targets?path=/metrics", "[]", "store"},
			{south, "targets", "names no path", "store"},
		} {
			eventually(t, 10*time.Second, row.path+" with "+row.want, func() error { // a new grant takes a moment
				request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, h.url()+"/v1/metrics/"+row.path, nil)
				noError(t, err)
				request.Header.Set("Authorization", "Bearer "+row.token)
				response, err := client.Do(request)
				noError(t, err)
				body, err := io.ReadAll(response.Body)
				noError(t, errors.Join(err, response.Body.Close()))
				if !strings.Contains(string(body), row.want) || strings.Contains(string(body), row.not) {
					return errors.New(string(body))
				}
				return nil
			})
		}
		if out := h.kubectl("get", "--raw", "/metrics"); !strings.Contains(out, `atoll_hub_telemetry_total{result="forwarded",signal="metrics"} 1500`) {
			t.Error("the hub does not count 20 minutes of 25 series of 3 nodes")
		}
	})

	t.Run("routes and workloads fit into the default budget", func(t *testing.T) {
		defer func() { site.Shop = nil; site.Reboot() }()
		// Each of the three nodes has all of them. The second row is the limit of routes, and the kubelet's of pods.
		for _, row := range []struct{ workloads, routes, limit int64 }{{30, 10, 10_000_000}, {110, 75, site.Settings.BytesPerDay}} {
			const minutes = 10
			site.Shop = telemetrytest.NewShop(int(row.workloads), int(row.routes))
			site.Reboot()
			before := sim.Figures()
			for range minutes {
				site.Minute()
			}
			perDay := (sim.Figures().Estimated - before.Estimated) * 24 * 60 / minutes
			t.Logf("%d workloads and %d routes: %d bytes a day with TCP and IP", row.workloads, row.routes, perDay)
			if perDay > row.limit || site.Status() != "" {
				t.Errorf("the limit is %d; %s", row.limit, site.Status())
			}
		}
	})

	t.Run("a lost answer and a killed hub double no line", func(t *testing.T) {
		site.Log("n2", "one", "two")
		line.loseAnswers = true
		site.Minute()
		site.Minute()
		line.loseAnswers = false
		h.stop(syscall.SIGKILL)
		h.start()
		site.Log("n2", "three")
		eventually(t, 2*time.Minute, "the last line", func() error {
			site.Reboot() // which ends the shipper's pause
			site.Minute()
			if site.Shipper.Send(t.Context()); site.Status() != "" {
				return errors.New(site.Status())
			}
			return nil
		})
		if got := sink.Lines("store-00000/n2/shop/pos/app"); !slices.Equal(got, site.Logged["n2"]) {
			t.Errorf("got %q", got)
		}
	})
}

// cpuSeconds returns the processor time that the hub has used.
func (h *hubProcess) cpuSeconds() float64 {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", h.cmd.Process.Pid))
	noError(h.t, err)
	fields := strings.Fields(string(stat))
	user, userErr := strconv.ParseFloat(fields[13], 64)
	system, systemErr := strconv.ParseFloat(fields[14], 64)
	noError(h.t, errors.Join(userErr, systemErr))
	return (user + system) / 100
}

// roundOfASite returns the batches that a site of three nodes sends every two minutes, metrics before logs.
func roundOfASite(t *testing.T, linesPerNode int) (batches []telemetry.Batch) {
	site := telemetrytest.NewSite(t, ship.Hub{Online: func() bool { return false }}, time.Now().Add(-2*time.Minute), "n1", "n2", "n3")
	for node := range site.Nodes {
		for range linesPerNode {
			site.Log(node, fmt.Sprintf(`level=info msg="sale recorded" lane=%d receipt=%d cents=%d`, rand.N(9), rand.N(1<<30), rand.N(9999)))
		}
	}
	site.Minute()
	site.Minute()
	for stream := range telemetry.Streams {
		for _, node := range site.Nodes {
			b, err := node.Next(t.Context(), stream)
			if noError(t, err); b != nil {
				batches = append(batches, *b)
			}
		}
	}
	return batches
}

// sendRound has the sites send body, one after the other at even intervals. It returns the times until the answers,
// sorted, and how often each answer but an acknowledgement came.
func sendRound(sites []http.RoundTripper, body string, every time.Duration) (took []time.Duration, failures map[string]int) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	began, failures := time.Now(), map[string]int{}
	for i, transport := range sites {
		time.Sleep(time.Until(began.Add(every * time.Duration(i))))
		wg.Go(func() {
			sent := time.Now()
			response, err := (&http.Client{Transport: transport}).Post(channel.BaseURL+wire.PathTelemetry, "", strings.NewReader(body))
			if err == nil {
				answer, readErr := io.ReadAll(response.Body)
				if err = errors.Join(readErr, response.Body.Close()); response.StatusCode != http.StatusNoContent {
					err = fmt.Errorf("%s: %s", response.Status, answer)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			if took = append(took, time.Since(sent)); err != nil {
				failures[err.Error()]++
			}
		})
	}
	wg.Wait()
	slices.Sort(took)
	return took, failures
}

// Prints the hub's figures of docs/fleet/telemetry.md. Half of the sites send the default set, and then the other half
// sends logs too. Whatever the number of sites, requests come at the rate of 10,000 sites that send every two minutes.
func TestTelemetryOfManySites(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	const every = 2 * time.Minute / 10000
	sites, err := strconv.Atoi(cmp.Or(os.Getenv("ATOLL_TELEMETRY_SITES"), "10000"))
	noError(t, err)
	// Not a Sink, whose decoding and storing of every line would compete with the hub and the simulated sites.
	var writes atomic.Int64
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			writes.Add(1)
		}
	}))
	t.Cleanup(receiver.Close)
	h := newHub(t, porttest.Reserve(t).String(), "--metrics-url", receiver.URL+"/write", "--logs-url", receiver.URL+"/v1/logs")
	h.start()
	transports := simulate(h, "store", sites).Transports()

	measure := func(name string, work func()) {
		h.memory()
		began, cpu := time.Now(), h.cpuSeconds()
		work()
		now, peak := h.memory()
		took := time.Since(began)
		t.Logf("%d sites, %s: %.2f cores for %s, %d MiB (peak %d)", sites, name, (h.cpuSeconds()-cpu)/took.Seconds(), took.Round(time.Millisecond), now, peak)
	}
	measure("idle", func() { time.Sleep(10 * time.Second) })
	for half, lines := range []int{0, 100} {
		batches, senders := roundOfASite(t, lines), transports[half*sites/2:(half+1)*sites/2]
		measure(fmt.Sprintf("the default set and %d log lines a node", lines), func() {
			took, failures := sendRound(senders, string(telemetry.EncodeRequest(batches)), every)
			t.Logf("%d requests, answered in %s (median), %s (99 %%)", len(took), took[len(took)/2], took[len(took)*99/100])
			if got, want := writes.Swap(0), int64(len(senders)*len(batches)); len(failures) > 0 || got != want {
				t.Errorf("the receiver has %d of %d writes; not acknowledged: %v", got, want, failures)
			}
		})
	}
	measure("a scrape of the sites' health", func() {
		t.Logf("%d lines", strings.Count(h.kubectl("get", "--raw", "/v1/metrics/sites"), "\n"))
	})
}
