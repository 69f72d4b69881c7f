package egress_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/atollhq/atoll/pkg/network/egress"
)

func TestProxy(t *testing.T) {
	site := egress.Site{
		Networks: []netip.Prefix{netip.MustParsePrefix("10.42.0.0/16"), netip.MustParsePrefix("192.168.1.7/24"), {}},
		Nodes:    []netip.Addr{netip.MustParseAddr("192.168.2.5")}, Domain: "cluster.local",
	}
	route := egress.Route{Proxy: "http://site:1", NoProxy: ".hq.test"}
	for want, environ := range map[string][]string{"site:1": {"no_proxy=own.test"}, "node:1": {"https_proxy=http://node:1", "no_proxy=own.test,.hq.test"}} {
		policy := egress.Policy{Environ: environ, Route: route, Site: site}
		child := egress.Policy{Environ: policy.ChildEnviron()}
		kubernetes := (&httpproxy.Config{HTTPSProxy: want, NoProxy: egress.KubernetesNoProxy(environ, site.Domain)}).ProxyFunc()
		for host, direct := range map[string]bool{
			"registry.test": false, "10.42.3.4:8080": true, "192.168.1.9:10250": true, "192.168.2.5:10250": true,
			"hook.shop.svc": true, "hook.shop.svc.cluster.local": true, "own.test": true,
		} {
			r := httptest.NewRequest(http.MethodGet, "https://"+host, nil)
			for _, p := range []egress.Policy{policy, child} {
				if u, err := p.Proxy(r); err != nil || (u == nil) != direct || (!direct && u.Host != want) {
					t.Errorf("%s with %v goes through %v: %v", host, p.Environ, u, err)
				}
			}
			if u, err := kubernetes(r.URL); err != nil || (u == nil) != direct {
				t.Errorf("Kubernetes reaches %s through %v: %v", host, u, err)
			}
		}
	}
}

func TestTransportFollowsThePolicy(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	defer proxy.Close()
	var route egress.Route
	client := &http.Client{Transport: &egress.Transport{Policy: func() egress.Policy { return egress.Policy{Route: route} }}}
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	for _, step := range []struct {
		route  egress.Route
		url    string
		status int
	}{
		{egress.Route{}, server.URL, 0},
		{egress.Route{CAs: ca}, server.URL, http.StatusNotFound},
		{egress.Route{CAs: ca, Proxy: proxy.URL}, "http://bucket.invalid", http.StatusTeapot},
		{egress.Route{}, server.URL, 0},
	} {
		route = step.route
		status := 0
		if response, err := client.Get(step.url); err == nil {
			status = response.StatusCode
			_ = response.Body.Close()
		}
		if status != step.status {
			t.Errorf("%s with %s: status %d, want %d", step.url, route, status, step.status)
		}
	}
}

// uplink is a site whose hub answers over some routes only.
type uplink struct {
	failover *egress.Failover

	mu                sync.Mutex
	configured, saved egress.Route
	works             []egress.Route
	dialled           egress.Route
	dials             int
}

func (u *uplink) locked(f func()) { u.mu.Lock(); defer u.mu.Unlock(); f() }

func (u *uplink) Online() (up bool) {
	u.locked(func() { up = slices.Contains(u.works, u.dialled) })
	return up
}

func (u *uplink) Reconnect() {
	route := u.failover.Dial()
	u.locked(func() { u.dialled, u.dials = route, u.dials+1 })
}

func (u *uplink) Load(context.Context) (r egress.Route, err error) {
	u.locked(func() { r = u.saved })
	return r, nil
}

func (u *uplink) Save(_ context.Context, r egress.Route) error {
	u.locked(func() { u.saved = r })
	return nil
}

// lead runs a new Failover for a while, as a server does that has just become leader, and returns its problems.
func (u *uplink) lead(t *testing.T, script func()) string {
	u.failover = &egress.Failover{
		Configured: func() (r egress.Route) { u.locked(func() { r = u.configured }); return r },
		Active:     func() bool { return true }, Link: u, Record: u, Log: slog.New(slog.DiscardHandler),
	}
	u.Reconnect()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = u.failover.Run(ctx, func() {}) })
	time.Sleep(time.Second)
	script()
	return fmt.Sprint(u.failover.Problems())
}

func TestWrongSettingsDoNotCutOffTheHub(t *testing.T) {
	good := egress.Route{Proxy: "http://user:secret@good:1", CAs: "ca"}
	for name, wrong := range map[string]egress.Route{
		"a wrong proxy": {Proxy: "http://user:secret@wrong:1", CAs: "ca"}, "no proxy": {CAs: "ca"}, "no CA": {Proxy: good.Proxy},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := &uplink{configured: good, works: []egress.Route{good}}
			push := func(r egress.Route, wait time.Duration) { u.locked(func() { u.configured = r }); time.Sleep(wait) }
			for _, script := range []func(){
				func() { push(wrong, 45*time.Second) },
				func() { time.Sleep(45 * time.Second) }, // another leader
				func() { push(egress.Route{Proxy: "http://worse:1"}, 45*time.Second) },
			} {
				if said := u.lead(t, script); !u.Online() || !strings.Contains(said, "proxy good:1") || strings.Contains(said, "secret") {
					t.Errorf("%s: online %v, the status says %s", name, u.Online(), said)
				}
			}
			if said := u.lead(t, func() { push(good, 5*time.Second) }); !u.Online() || said != "[]" {
				t.Errorf("%s, corrected: online %v, the status says %s", name, u.Online(), said)
			}
		})
	}
}

func TestFailoverReturnsAndBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := egress.Route{Proxy: "http://proxy:1"}
		u := &uplink{configured: proxy, saved: proxy}
		said := u.lead(t, func() {
			time.Sleep(10 * time.Hour)
			u.locked(func() {
				if u.works = []egress.Route{{}}; u.dials > 130 {
					t.Errorf("%d attempts in an outage of ten hours", u.dials)
				}
			})
			if time.Sleep(12 * time.Minute); !u.Online() {
				t.Error("the direct route was not tried")
			}
			u.locked(func() { u.works = append(u.works, proxy) })
			time.Sleep(time.Hour)
		})
		if u.dialled != proxy || said != "[]" {
			t.Errorf("connected with %s, the status says %s", u.dialled, said)
		}
	})
}

func TestAnOutageIsNotBlamedOnTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		proxy := egress.Route{Proxy: "http://proxy:1"}
		u := &uplink{configured: proxy, saved: proxy}
		said := u.lead(t, func() {
			time.Sleep(45 * time.Second) // now it is the direct route's turn
			u.locked(func() { u.works = []egress.Route{proxy, {}} })
			time.Sleep(5 * time.Second)
		})
		if u.dialled != proxy || u.saved != proxy || said != "[]" {
			t.Errorf("connected with %s, saved %s, the status says %s", u.dialled, u.saved, said)
		}
	})
}

func TestFailoverLeavesASiteWithoutSettingsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &uplink{}
		if u.lead(t, func() { time.Sleep(time.Hour) }); u.dials != 1 {
			t.Errorf("%d attempts besides the link's own", u.dials-1)
		}
	})
}
