package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// peakApp has the pod's name, which its answers contain, and its number of workers.
const peakApp = `apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: default, labels: {app: web}}
spec:
  containers: [{name: main, image: "registry.atoll.test/hello:1", env: [{name: WORKERS, value: "%d"}]}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 8080}]}
---
`

const peakExport = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: web, namespace: default, annotations: {atoll.dev/export-to-sites: shop}}
`

const peakImport = `apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: web, namespace: default, annotations: {atoll.dev/import-from-sites: cloud}}
spec: {type: ClusterSetIP, ports: [{port: 8080}]}
`

const peakIngress = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %s, namespace: default, annotations: {%s}}
spec:
  ingressClassName: atoll
  rules: [{host: %[1]s.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}}]
---
`

// peakSites are a shop with four workers behind the Ingresses plain and peak, and a cloud site that takes peak's overflow.
type peakSites struct {
	*twoSites // hq is the cloud
	client    *http.Client
	requests  atomic.Int64
	hold      time.Duration // for which a request takes a worker
}

func newPeakSites(t *testing.T, hubFlags ...string) *peakSites {
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2})
	h := hubInLab(t, l)
	h.flags = hubFlags
	h.start()
	s := &peakSites{hold: 200 * time.Millisecond, twoSites: &twoSites{t: t, lab: l, hubs: []*hubProcess{h}, shop: l.Site(1).Node(1), hq: l.Site(2).Node(1)}}
	s.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{
		MaxIdleConnsPerHost: 100,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return s.shop.Dial(ctx, network, s.shop.Address().String()+":80")
		},
	}}
	t.Cleanup(s.client.CloseIdleConnections)
	s.enrol(s.shop, "shop", h)
	s.enrol(s.hq, "cloud", h)
	s.work = newWorktree(h, "ann")
	s.work.commit("web", map[string]string{
		"fleet.yaml":     "fleet: 1\n",
		"cloud/app.yaml": "targets: [{sites: name=cloud}]\n", "cloud/web.yaml": fmt.Sprintf(peakApp, "cloud", 100) + peakExport,
		"shop/app.yaml": "targets: [{sites: name=shop}]\n",
		"shop/web.yaml": fmt.Sprintf(peakApp, "shop", 4) + fmt.Sprintf(peakIngress, "plain", "") +
			fmt.Sprintf(peakIngress, "peak", `atoll.dev/overflow-service: web, atoll.dev/overflow-above: "4"`),
	})
	s.work.push()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	powerOn(ctx, t, s.shop, s.hq)
	s.await("the shop serves without the import", func(r peakResult) bool { return r.failed == nil && r.atCloud == 0 })
	awaitOnNode(t, s.shop, "the Ingress default/peak cannot overflow", "sh", "-c", "atoll status; true")
	awaitOnNode(t, s.shop, "OverflowUnavailable", "atoll", "kubectl", "describe", "ingress", "peak")
	s.work.commit("import", map[string]string{"shop/import.yaml": peakImport})
	s.work.push()
	s.await("overflow", func(r peakResult) bool { return r.failed == nil && r.atCloud > 0 })
	return s
}

// awaitOnNode repeats a command on a node until its output contains a text.
func awaitOnNode(t *testing.T, n *lab.Node, text string, argv ...string) {
	t.Helper()
	eventually(t, 3*time.Minute, strings.Join(argv, " ")+" saying "+text, func() error {
		out, err := onNode(t, n, argv...)
		if err == nil && strings.Contains(out, text) {
			return nil
		}
		time.Sleep(2 * time.Second)
		return errors.Join(err, errors.New(out))
	})
}

type peakResult struct {
	atShop, atCloud int
	failed          error
	took            time.Duration
	waits           []time.Duration // sorted
}

func (r peakResult) String() string {
	at := func(percent int) time.Duration { return r.waits[(len(r.waits)-1)*percent/100].Round(time.Millisecond) }
	return fmt.Sprintf("%d at the shop, %d in the cloud, %.0f a second; median %v, 99th percentile %v, longest %v; errors: %v",
		r.atShop, r.atCloud, float64(len(r.waits))/r.took.Seconds(), at(50), at(99), at(100), r.failed)
}

// load lets each client send its POSTs one after the other. Each has a number of its own.
func (s *peakSites) load(ingress string, clients, each int) (r peakResult) {
	var mu sync.Mutex
	var running sync.WaitGroup
	began := time.Now()
	for range clients {
		running.Go(func() {
			for range each {
				sent := time.Now()
				var body []byte
				response, err := s.client.Post(fmt.Sprintf("http://%s.test/work?for=%v&sale=%d", ingress, s.hold, s.requests.Add(1)), "text/plain", strings.NewReader("milk"))
				if err == nil {
					body, err = io.ReadAll(response.Body)
					_ = response.Body.Close()
				}
				mu.Lock()
				switch r.waits = append(r.waits, time.Since(sent)); {
				case strings.Contains(string(body), "from shop"):
					r.atShop++
				case strings.Contains(string(body), "from cloud"):
					r.atCloud++
				default:
					r.failed = errors.Join(err, errors.New(string(body)))
				}
				mu.Unlock()
			}
		})
	}
	running.Wait()
	r.took = time.Since(began)
	slices.Sort(r.waits)
	return r
}

func (s *peakSites) await(what string, holds func(peakResult) bool) {
	s.t.Helper()
	eventually(s.t, 5*time.Minute, what, func() error {
		if r := s.load("peak", 12, 1); !holds(r) {
			time.Sleep(time.Second)
			return errors.New(r.String())
		}
		return nil
	})
}

// Two sites of one node each. The shop's uplink and then the cloud's drop all packets.
func TestOverflowToAnotherSite(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.Prometheus)
	telemetrytest.Binary(t, "prometheus")
	s := newPeakSites(t, "--metrics-url", "http://"+labPrometheus+"/api/v1/write")
	prometheus, _ := receiversBesideHub(t, s.hubs[0])
	s.work.commit("telemetry", map[string]string{"shop/settings.yaml": fmt.Sprintf(siteSettingsWith, "telemetry: {intervalSeconds: 5}")})
	s.work.push()
	local := func(when string, r peakResult) {
		t.Helper()
		if t.Logf("%s: %s", when, r); r.failed != nil || r.atCloud > 0 {
			t.Errorf("%s, not every request was served at the shop", when)
		}
	}
	local("below the threshold", s.load("peak", 2, 5))
	local("without the annotations", s.load("plain", 12, 2))
	for i, name := range []string{"the shop", "the cloud"} {
		t.Logf("at a peak: %s", s.load("peak", 12, 5))
		noError(t, s.lab.Site(i+1).CutWAN())
		local("just after the cut at "+name, s.load("peak", 12, 1))
		local("later in the cut at "+name, s.load("peak", 12, 8))
		awaitOnNode(t, s.shop, "default/peak did not reach the other site", "sh", "-c", "atoll status; true")
		noError(t, s.lab.Site(i+1).HealWAN())
		s.await("overflow after the cut", func(r peakResult) bool { return r.failed == nil && r.atCloud > 0 })
	}

	// A request that has reached the cloud cannot be served again. Its client gets an error.
	s.hold = 10 * time.Second
	inFlight := make(chan peakResult, 1)
	go func() { inFlight <- s.load("peak", 5, 1) }()
	awaitOnNode(t, s.hq, "for=10s", "atoll", "kubectl", "logs", "cloud")
	noError(t, s.lab.Site(2).CutWAN())
	r := <-inFlight
	if t.Logf("in flight at the cut: %s", r); r.atShop != 4 || (r.atCloud == 0 && !strings.Contains(fmt.Sprint(r.failed), "502")) {
		t.Error("the request in the cloud was repeated, or has no answer")
	}

	var received []string
	for name, n := range map[string]*lab.Node{"shop": s.shop, "cloud": s.hq} {
		out, err := onNode(t, n, "atoll", "kubectl", "logs", name)
		noError(t, err)
		received = append(received, regexp.MustCompile(`sale=\d+`).FindAllString(out, -1)...)
	}
	slices.Sort(received)
	distinct := len(slices.Compact(slices.Clone(received)))
	if t.Logf("the pods received %d requests, %d of them distinct", len(received), distinct); distinct != len(received) || distinct < 300 {
		t.Error("requests arrived twice, or too few arrived")
	}
	const query = `count(atoll_ingress_overflow_requests_total{site="shop",namespace="default",ingress="peak",result=~"sent|unavailable"} > 0)`
	eventually(t, 3*time.Minute, query, func() error {
		if got := prometheus.Value(query, time.Now()); got != "2" {
			time.Sleep(time.Second)
			return errors.New(got)
		}
		return nil
	})

	s.hold = 200 * time.Millisecond
	noError(t, s.lab.Site(2).HealWAN())
	s.work.commit("no local pod", map[string]string{
		"shop/web.yaml": strings.Replace(readText(t, s.work.dir+"/shop/web.yaml"), "selector: {app: web}", "selector: {app: none}", 1),
	})
	s.work.push()
	s.await("the cloud serves every request", func(r peakResult) bool { return r.failed == nil && r.atShop == 0 })
}

// The same peak with and without overflow, and at the moment of a cut.
func TestOverflowBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_OVERFLOW_BENCH")
	s := newPeakSites(t)
	uplink := lab.Quality{Delay: 10 * time.Millisecond, BitsPerSecond: 20_000_000}
	for site := 1; site <= 2; site++ {
		noError(t, s.lab.Site(site).ShapeWAN(lab.Shape{To: uplink, From: uplink}))
	}
	for _, clients := range []int{2, 24} {
		for _, ingress := range []string{"plain", "peak"} {
			t.Logf("%d clients, %s: %s", clients, ingress, s.load(ingress, clients, 20))
		}
	}
	noError(t, s.lab.Site(1).CutWAN())
	t.Logf("24 clients, peak, uplink cut: %s", s.load("peak", 24, 20))
}
