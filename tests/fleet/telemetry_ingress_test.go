package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	deskFleet = "fleet: 1\nteams:\n  web: {namespaces: [web], hosts: [menu.test]}\n"
	// deskIngress takes the name of the Ingress, its host and its Service.
	deskIngress = `---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %[1]s, annotations: {nginx.ingress.kubernetes.io/proxy-read-timeout: "2"}},
  spec: {rules: [{host: %[1]s.test, http: {paths: [
    {path: /order, pathType: Prefix, backend: {service: {name: %[1]s, port: {number: 80}}}},
    {path: /, pathType: Prefix, backend: {service: {name: %[1]s, port: {number: 80}}}}]}}]}}
`
	deskRules = `health:
  - name: errors
    metrics: {%s, ratio: {max: 5%%}, period: 10s, minEvents: 50, onBreach: rollback}
  - name: speed
    metrics: {ingress: menu, quantile: {q: 0.95, max: 2}, period: 10s, minEvents: 50, onBreach: observe}
`
	agentDir = "/var/lib/atoll/agent/"
)

// watchedShop has the platform's app orders and a team's app menu, neither with metrics of its own. Customers reach
// the agent, so the server's rules must read another node's counts.
type watchedShop struct {
	t          *testing.T
	hub        *hubProcess
	site       *lab.Site
	agent      *lab.Node
	team       *worktree
	prometheus *telemetrytest.Prometheus
	client     *http.Client
}

// With `telemetry: {}`, orders fail while the uplink is cut, and the proxy and atoll restart in between.
func TestTelemetryOfTheIngress(t *testing.T) {
	tier.Soak(t, 5*time.Minute, tier.Prometheus)
	s := openWatchedShop(t)
	noError(t, s.site.CutWAN())
	began := time.Now()
	s.failOrders(2) // the route's first requests
	s.awaitScrape()
	s.killProxy()
	s.failOrders(1)
	noError(t, s.agent.Restart(t.Context()))
	s.failOrders(1)
	ended := time.Now()
	noError(t, s.site.HealWAN())
	s.wantFailuresLogged()

	s.releaseMenu("2", true, "ingress: menu")
	s.menuSays(`rolled back: metrics breached: errors: 100 % of 50 events, above the limit of 5 %`)
	s.awaitMenu("1")
	s.releaseMenu("3", false, "ingress: menu, path: /order")
	s.menuSays(`metrics passed: errors: 0 % of 50 events, within the limit of 5 %; speed \(observed\): p95 is \S+ s in 50 events, within`)
	s.team.commit("Another's figures", map[string]string{"menu/app.yaml": "namespace: web\n" + fmt.Sprintf(deskRules, "ingress: orders, namespace: default")})
	if out, err := s.team.try("push", "hub", "main"); err == nil || !strings.Contains(out, "rule errors looks outside the namespaces of team web") {
		t.Errorf("a team's rule on the platform's Ingress: %v\n%s", err, out)
	}

	s.wantFailuresFound(began, ended)
	for _, query := range []string{
		`histogram_quantile(0.9, sum by (le) (atoll_ingress_request_duration_seconds_bucket{route="orders",path="/order"})) > 1 < 10`,
		`sum(atoll_workload_memory_bytes{namespace="default",kind="Deployment",workload="orders"}) > 1e5 < 64*2^20`,
		`sum(atoll_workload_cpu_seconds_total{namespace="web",kind="Deployment",workload="menu"}) > 0 < 60`,
		`sum(atoll_telemetry_dropped_total) == 0`,
	} {
		s.await(query)
	}
	wantDashboardData(t, s.prometheus, `atoll_(ingress|workload)_`)
}

func openWatchedShop(t *testing.T) *watchedShop {
	telemetrytest.Binary(t, "prometheus")
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 2, Servers: 1, RestartAfter: time.Second})
	s := &watchedShop{t: t, hub: hubInLab(t, l), site: l.Site(1), agent: l.Site(1).Node(2)}
	s.hub.flags = []string{"--metrics-url", "http://" + labPrometheus + "/api/v1/write"}
	s.hub.start()
	s.prometheus, _ = receiversBesideHub(t, s.hub)
	token := s.hub.atoll("fleet", "token", "create", "--site", "store-1", "--servers", "0")
	noError(t, s.site.Node(1).Configure(func(c *lab.Config) { c.Args = append(c.Args, "--hub", s.hub.url(), "--hub-token", token) }))
	platform := newWorktree(s.hub, "ann")
	platform.commit("The shop", map[string]string{
		"fleet.yaml": deskFleet, "orders/app.yaml": "", "orders/all.yaml": deskApp("orders", "1", false), "settings/app.yaml": "",
		"settings/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec: {telemetry: {}}\n",
	})
	platform.push()
	s.team = newVendor(platform, relay(t, s.hub), "web").work
	s.team.commit("The menu", map[string]string{"menu/app.yaml": "namespace: web\n", "menu/all.yaml": deskApp("menu", "1", false)})
	s.team.push()
	ctx, cancel := lab.Deadline(t.Context(), 5*time.Minute, "the site")
	defer cancel()
	noError(t, l.Up(ctx))
	router, err := s.site.RouterPID()
	noError(t, err)
	lan := &salesLog{netns: fmt.Sprintf("/proc/%d/ns/net", router), address: s.agent.Address().String()}
	s.client = &http.Client{Transport: &http.Transport{DialContext: lan.dial, DisableKeepAlives: true}}
	s.menuSays(`healthy .*hello:1`)
	s.awaitMenu("1")
	s.awaitGreeting("orders", "1")
	eventually(t, time.Minute, "the agent's first scrape", func() error {
		_, err := onNode(t, s.agent, "ls", agentDir+"telemetry/node-metrics")
		return err
	})
	return s
}

func deskApp(name, version string, broken bool) string {
	env := fmt.Sprintf("{name: VERSION, value: %q}", version)
	if broken {
		env += ", {name: UNHEALTHY, value: broken}"
	}
	workload := strings.Replace(fmt.Sprintf(ownersWorkload, name, "", "", "64Mi"), "{name: main,", "{name: main, env: ["+env+"],", 1)
	return workload + fmt.Sprintf(deskIngress, name)
}

// ask returns the status code, or 0 if the client has given up.
func (s *watchedShop) ask(method, app, target string, patience time.Duration) (code int, body string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.agent.Address().String()+target, strings.NewReader("a pizza"))
	if err != nil {
		return 0, err.Error()
	}
	request.Host = app + ".test"
	request.SetBasicAuth("guest", "hunter2")
	response, err := s.client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, fmt.Sprint(string(text), err)
}

func (s *watchedShop) awaitGreeting(app, version string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "version "+version+" of "+app, func() error {
		if _, body := s.ask(http.MethodGet, app, "/", 20*time.Second); !strings.Contains(body, "version "+version) {
			return errors.New(body)
		}
		return nil
	})
}

func (s *watchedShop) awaitMenu(version string) { s.awaitGreeting("menu", version) }

// failOrders makes 48 orders fail in each round: the app drops 30, 12 time out, and 6 customers give up.
func (s *watchedShop) failOrders(rounds int) {
	var wg sync.WaitGroup
	for _, kind := range []struct {
		query       string
		count, want int
		patience    time.Duration
	}{
		{"drop=1", 30, http.StatusBadGateway, time.Minute}, {"wait=1m", 12, http.StatusGatewayTimeout, time.Minute}, {"wait=1m", 6, 0, time.Second},
	} {
		for range rounds * kind.count {
			wg.Go(func() {
				if code, body := s.ask(http.MethodPost, "orders", "/order?card=hunter2&"+kind.query, kind.patience); code != kind.want {
					s.t.Errorf("an order with %s: %d %s", kind.query, code, body)
				}
			})
		}
	}
	wg.Wait()
	time.Sleep(5 * time.Second) // atoll reads the proxy's counts every two seconds
	s.t.Logf("%s %d orders have failed", time.Now().UTC().Format(time.TimeOnly), 48*rounds)
}

// awaitScrape returns when the agent's spool, which the cut uplink cannot empty, has grown.
func (s *watchedShop) awaitScrape() {
	list := func() (string, error) { return onNode(s.t, s.agent, "ls", agentDir+"telemetry/pod-metrics") }
	before, err := list()
	noError(s.t, err)
	eventually(s.t, 2*time.Minute, "a scrape", func() error {
		if now, err := list(); err != nil || len(now) <= len(before) {
			return errors.Join(err, errors.New(now))
		}
		return nil
	})
}

func (s *watchedShop) killProxy() {
	pid, err := s.agent.FindProcess("atoll-ingress")
	if err != nil || pid == 0 {
		s.t.Fatalf("the agent has no proxy: %v", err)
	}
	noError(s.t, syscall.Kill(pid, syscall.SIGKILL))
	s.awaitGreeting("orders", "1")
}

func (s *watchedShop) wantFailuresLogged() {
	log, err := onNode(s.t, s.agent, "cat", agentDir+"ingress/failed.log")
	noError(s.t, err)
	lines := slices.DeleteFunc(strings.Split(log, "\n"), func(line string) bool { return !strings.Contains(line, `"path":"/order"`) })
	s.t.Logf("failed.log has %d orders, such as %q", len(lines), lines[:min(len(lines), 1)])
	for code, want := range map[string]int{"502": 120, "504": 48, "499": 24} {
		if got := strings.Count(strings.Join(lines, "\n"), `"status":`+code); got != want {
			s.t.Errorf("failed.log has %d orders with %s, want %d", got, code, want)
		}
	}
	if regexp.MustCompile(`hunter2|guest|card`).MatchString(log) {
		s.t.Errorf("failed.log has a query or credentials:\n%.1000s", log)
	}
}

func (s *watchedShop) menuSays(pattern string) {
	s.t.Helper()
	var out string
	eventually(s.t, 4*time.Minute, "the menu saying "+pattern, func() (err error) {
		if out, err = s.hub.ask("fleet", "site", "show", "store-1"); err != nil || !regexp.MustCompile(`(?m)^ *menu +.*`+pattern).MatchString(out) {
			time.Sleep(time.Second)
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	s.t.Logf("%s %s", time.Now().UTC().Format(time.TimeOnly), regexp.MustCompile(`(?m)^ *menu +.*`).FindString(out))
}

// releaseMenu releases a version with rules, and sends it 50 orders once the rules count.
func (s *watchedShop) releaseMenu(version string, broken bool, target string) {
	s.team.commit("Menu "+version, map[string]string{
		"menu/app.yaml": "namespace: web\n" + fmt.Sprintf(deskRules, target), "menu/all.yaml": deskApp("menu", version, broken),
	})
	s.t.Log(s.team.git("push", "hub", "main"))
	s.menuSays(`metrics pending: errors: waits for events, 0 of 50 so far( \(|;|, and atoll's ingress)`)
	for range 50 {
		if code, body := s.ask(http.MethodPost, "menu", "/order", 20*time.Second); (code == http.StatusOK) == broken {
			s.t.Errorf("an order of version %s: %d %s", version, code, body)
		}
	}
}

func (s *watchedShop) await(query string) {
	s.t.Helper()
	eventually(s.t, 5*time.Minute, query, func() error {
		if results := s.prometheus.Query(query, time.Now()); len(results) == 0 {
			time.Sleep(time.Second)
			return errors.New("no series")
		}
		return nil
	})
	s.t.Logf("%s %s: %s", time.Now().UTC().Format(time.TimeOnly), query, s.prometheus.Value(query, time.Now()))
}

// wantFailuresFound asks the manual's query at the time of each sample. Every failed order must appear once, in the
// sample that follows it. A sample is due every minute, and a restart of atoll may leave one out.
func (s *watchedShop) wantFailuresFound(began, ended time.Time) {
	manual, err := os.ReadFile("../../docs/fleet/telemetry.md")
	noError(s.t, err)
	_, query, _ := strings.Cut(string(manual), "```promql\n")
	query, _, _ = strings.Cut(query, "```")
	const series = `atoll_ingress_requests_total{route="orders",path="/order",status="5xx"}`
	s.await(fmt.Sprintf("timestamp(%s) > %d", series, ended.Unix()))
	found := map[string]int{}
	for _, point := range s.prometheus.Query(series+"[1h]", time.Now())[0].Values {
		seconds, err := strconv.ParseFloat(string(point[0]), 64)
		noError(s.t, err)
		at := time.Unix(int64(seconds), 0)
		for _, r := range s.prometheus.Query(query, at) {
			s.t.Logf("%s %v %s", at.UTC().Format(time.TimeOnly), r.Metric, r.Value[1])
			if r.Metric["site"] != "store-1" || r.Metric["route"] != "orders" || r.Metric["path"] != "/order" {
				continue
			}
			n, err := r.Value[1].Int64()
			noError(s.t, err)
			found[r.Metric["status"]] += int(n)
			if at.Before(began) || at.After(ended.Add(70*time.Second)) {
				s.t.Errorf("orders failed from %s to %s, and not at %s", began, ended, at)
			}
		}
	}
	if want := map[string]int{"5xx": 120, "timeout": 48, "abandoned": 24}; !maps.Equal(found, want) {
		s.t.Errorf("%sfinds %v, want %v", query, found, want)
	}
}
