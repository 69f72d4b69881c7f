package fleet_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	monitoringExamples = "../../manifests/examples/monitoring"
	// The lab's hub has a network namespace of its own, so these ports are free.
	labPrometheus, labSink = "127.0.0.1:9090", "127.0.0.1:4318"

	// tillApp runs on the agent. Its role is the one of docs/fleet/telemetry.md.
	tillApp = `apiVersion: v1
kind: Pod
metadata:
  name: till
  namespace: default
  labels: {app: till}
  annotations: {telemetry.atoll.dev/port: "8080", telemetry.atoll.dev/path: "/env?name=METRICS", telemetry.atoll.dev/logs: "true"}
spec:
  nodeName: n2
  tolerations: [{operator: Exists}]
  containers:
    - {name: web, image: "registry.atoll.test/hello:1", env: [{name: METRICS, value: "till_lanes_open 4"}]}
    - {name: journal, image: "registry.atoll.test/tool:1", args: [loop, 200ms, env, HOSTNAME]}
---
apiVersion: v1
kind: Service
metadata: {name: till, namespace: default}
spec: {selector: {app: till}, ports: [{port: 8080}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: scrape, namespace: default}
rules: [{apiGroups: [""], resources: [services/proxy], resourceNames: ["till:8080"], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: scrape, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: scrape}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: prometheus}]
`
	tillJob = `
  - job_name: till
    params: {name: [METRICS]}
    authorization: {credentials_file: hub.token}
    tls_config: {ca_file: hub-ca.crt}
    http_sd_configs:
      - url: https://hub.example/v1/metrics/targets?path=/api/v1/namespaces/default/services/till:8080/proxy/env
        refresh_interval: 5s
        authorization: {type: Bearer, credentials_file: hub.token}
        tls_config: {ca_file: hub-ca.crt}
`
)

// sinkBesideHub starts a sink at labSink in the network of a lab's hub.
func sinkBesideHub(t *testing.T, h *hubProcess) *telemetrytest.Sink {
	listener, err := netnstest.Open(strings.TrimPrefix(h.in[1], "--net="), net.Listen, "tcp", labSink)
	noError(t, err)
	sink := &telemetrytest.Sink{}
	server := &http.Server{Handler: sink, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return sink
}

// receiversBesideHub starts a sink, and a Prometheus with the shipped configuration, in the network of a lab's hub.
func receiversBesideHub(t *testing.T, h *hubProcess) (*telemetrytest.Prometheus, *telemetrytest.Sink) {
	netns := strings.TrimPrefix(h.in[1], "--net=")
	sink := sinkBesideHub(t, h)
	token := h.atoll("fleet", "user", "create", "prometheus")
	h.kubectl("create", "clusterrolebinding", "prometheus", "--clusterrole", "atoll-fleet-viewer", "--user", "prometheus")
	h.kubectl("create", "clusterrolebinding", "prometheus-hub", "--clusterrole", "system:monitoring", "--user", "prometheus")
	examples, err := filepath.Abs(monitoringExamples)
	shipped, readErr := os.ReadFile(filepath.Join(examples, "prometheus.yaml"))
	noError(t, errors.Join(err, readErr))
	config := strings.NewReplacer("hub.example", h.address, "hub.token", write(t, token), "hub-ca.crt", h.caFile(),
		"rules.yaml", filepath.Join(examples, "rules.yaml"), "scrape_interval: 1m", "scrape_interval: 5s").Replace(string(shipped) + tillJob)
	in := telemetrytest.Network{Enter: h.in, Dial: func(_ context.Context, _, address string) (net.Conn, error) { return dialIn(netns, address) }}
	return telemetrytest.StartPrometheus(t, in, labPrometheus, config), sink
}

// journalOn returns the lines that the till's journal has on its node's disk.
func journalOn(t *testing.T, n *lab.Node) (lines []string) {
	out, err := onNode(t, n, "sh", "-c", "cat /var/log/pods/default_till_*/journal/*.log | cut -d' ' -f4-")
	noError(t, err)
	for line := range strings.Lines(out) {
		if strings.HasSuffix(strings.TrimSpace(line), " till") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// gapsOf returns the pairs of neighbouring samples of a series that are more than three intervals apart.
func gapsOf(t *testing.T, p *telemetrytest.Prometheus, series string) (gaps [][2]time.Time) {
	results := p.Query(series+"[1d]", time.Now())
	if len(results) != 1 {
		t.Fatalf("%s: %v", series, results)
	}
	var before time.Time
	for _, point := range results[0].Values {
		seconds, err := strconv.ParseFloat(string(point[0]), 64)
		noError(t, err)
		at := time.Unix(int64(seconds), 0)
		if !before.IsZero() && at.Sub(before) > 15*time.Second {
			gaps = append(gaps, [2]time.Time{before, at})
		}
		before = at
	}
	t.Logf("%s: %d samples, gaps %v", series, len(results[0].Values), gaps)
	return gaps
}

// wantDashboardData checks the panels whose query matches a pattern.
func wantDashboardData(t *testing.T, p *telemetrytest.Prometheus, pattern string) {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	data, err := os.ReadFile(filepath.Join(monitoringExamples, "dashboard.json"))
	noError(t, errors.Join(err, json.Unmarshal(data, &dashboard)))
	for _, panel := range dashboard.Panels {
		query := strings.ReplaceAll(panel.Targets[0].Expr, "$site", "store-1")
		if regexp.MustCompile(pattern).MatchString(query) && len(p.Query(query, time.Now())) == 0 {
			t.Errorf("the panel %q has no data", panel.Title)
		}
	}
}

// A server and an agent, Debian's Prometheus, and a cut of ATOLL_TELEMETRY_CUT in which the agent loses its power.
func TestTelemetryOfARealSite(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.Prometheus)
	telemetrytest.Binary(t, "prometheus")
	cut, err := time.ParseDuration(cmp.Or(os.Getenv("ATOLL_TELEMETRY_CUT"), "1m"))
	noError(t, err)
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2, Servers: 1, RestartAfter: time.Second})
	h, site := hubInLab(t, l), l.Site(1)
	h.flags = []string{"--metrics-url", "http://" + labPrometheus + "/api/v1/write", "--logs-url", "http://" + labSink + "/v1/logs"}
	h.start()
	p, sink := receiversBesideHub(t, h)
	token := h.atoll("fleet", "token", "create", "--site", "store-1", "--servers", "0")
	noError(t, site.Node(1).Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token) }))
	w, agent := newWorktree(h, "ann"), site.Node(2)
	w.commit("the till", map[string]string{"fleet.yaml": "fleet: 1\n", "till/app.yaml": "", "till/till.yaml": tillApp})
	w.push()
	ctx, cancel := context.WithTimeout(t.Context(), cut+30*time.Minute)
	defer cancel()
	noError(t, l.Up(ctx))
	patience := 3 * time.Minute
	await := func(query, want string) {
		t.Helper()
		eventually(t, patience, query, func() error {
			if got := p.Value(query, time.Now()); got != want {
				time.Sleep(time.Second)
				return errors.New(got)
			}
			return nil
		})
		t.Logf("%s %s = %s", time.Now().Format(time.TimeOnly), query, want)
	}
	await(`atoll_site_node_ready{site="store-1",node="n2"}`, "1")
	await(`till_lanes_open{job="till",site="store-1"}`, "4") // scraped through the hub
	if out, _ := onNode(t, agent, "ls", "/var/lib/atoll/agent"); strings.Contains(out, "telemetry") || p.Value("count(atoll_build_info) or vector(0)", time.Now()) != "0" {
		t.Error("telemetry is on by default")
	}
	agentMemory := func(when string) {
		out, err := onNode(t, agent, "sh", "-c", `for p in $(pidof atoll); do grep -H RssAnon /proc/$p/status; done`)
		t.Logf("the agent's memory %s: %s %v", when, strings.TrimSpace(out), err)
	}
	agentMemory("with telemetry off")

	for _, telemetry := range []string{"{}", "{intervalSeconds: 5}"} {
		w.commit("telemetry", map[string]string{
			"settings/app.yaml":      "",
			"settings/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {telemetry: " + telemetry + "}\n",
		})
		w.push()
		eventually(t, 2*time.Minute, "the agent's spool", func() error {
			_, err := onNode(t, agent, "ls", "/var/lib/atoll/agent/telemetry/node-metrics")
			return err
		})
	}
	await(`count({__name__=~"atoll_(build|node|process|telemetry)_.*",site="store-1"})`, "50")
	const podSeries = `till_lanes_open{site="store-1",node="n2",namespace="default",pod="till"}`
	await(podSeries, "4")

	noError(t, site.CutWAN())
	time.Sleep(cut / 2)
	agentMemory("with telemetry on")
	want := journalOn(t, agent)
	noError(t, agent.Kill(ctx))
	off := time.Now()
	powerOn(ctx, t, agent)
	on := time.Now()
	time.Sleep(cut / 2)
	noError(t, site.HealWAN())
	healed := time.Now()
	patience += min(cut, 15*time.Minute) // the site's pause between attempts to connect has grown during the cut
	await(fmt.Sprintf("count(timestamp(atoll_node_load1) > %d)", healed.Unix()), "2")
	await(fmt.Sprintf("count(timestamp(%s) > %d)", podSeries, healed.Unix()), "1")

	if gaps := gapsOf(t, p, `atoll_node_load1{node="n1"}`); len(gaps) > 0 {
		t.Error("the server's series has a gap")
	}
	for _, gap := range gapsOf(t, p, `atoll_node_load1{node="n2"}`) {
		if gap[0].Before(off.Add(-15*time.Second)) || gap[1].After(on.Add(15*time.Second)) {
			t.Errorf("the agent was off only from %s to %s", off, on)
		}
	}
	want = slices.Compact(slices.Sorted(slices.Values(append(want, journalOn(t, agent)...))))
	var got []string
	eventually(t, time.Minute, "every line of the journal", func() error {
		got = sink.Lines("store-1/n2/default/till/journal")
		slices.Sort(got)
		for _, line := range want {
			if _, found := slices.BinarySearch(got, line); !found {
				return fmt.Errorf("%q is not among %d lines", line, len(got))
			}
		}
		return nil
	})
	if t.Logf("the node has %d lines, and %d arrived", len(want), len(got)); len(want) < 100 || len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Error("there are too few lines, or some arrived twice")
	}
	await("sum(atoll_telemetry_dropped_total)", "0")
	await(`count(atoll_hub_telemetry_total{result="forwarded"} > 0)`, "2")
	wantDashboardData(t, p, `atoll_(site|node|telemetry|workload)_`) // the site has no Ingress
}
