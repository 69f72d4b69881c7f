package fleet_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/simonvetter/modbus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/tests/bench/gauge"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// restlessFridge has another temperature each second.
type restlessFridge struct {
	modbus.RequestHandler
	readings *atomic.Int64
}

func (f restlessFridge) HandleHoldingRegisters(r *modbus.HoldingRegistersRequest) ([]uint16, error) {
	if r.Addr != 20 {
		return []uint16{40}, nil
	}
	f.readings.Add(1)
	return []uint16{uint16(time.Now().Unix() % 997)}, nil
}

// siteCost is what one server has used.
type siteCost struct {
	pids                  []int
	api                   *lab.API
	pss, anon, peak       float64 // MiB
	revision, cpu, probes float64
}

func (c *siteCost) counters(t *testing.T) (revision, cpu float64) {
	var list struct{ Metadata metav1.ListMeta }
	noError(t, c.api.Get(t.Context(), "/api/v1/namespaces?limit=1", &list))
	revision, err := strconv.ParseFloat(list.Metadata.ResourceVersion, 64)
	noError(t, err)
	return revision, gauge.CPU(c.pids)
}

// measureSites prints one row for each site, all measured in the same period.
func measureSites(t *testing.T, phase string, period time.Duration, readings *atomic.Int64, sites map[string]siteCost) {
	for name, c := range sites {
		c.revision, c.cpu = c.counters(t)
		sites[name] = c
	}
	began, before := time.Now(), readings.Load()
	for ; time.Since(began) < period; time.Sleep(2 * time.Second) {
		for name, c := range sites {
			var pss, anon float64
			for _, pid := range c.pids {
				all, own, _ := gauge.Memory(pid) // a helper process may have ended
				pss, anon = pss+all, anon+own
			}
			c.pss, c.anon, c.peak, c.probes = c.pss+pss, c.anon+anon, max(c.peak, pss), c.probes+1
			sites[name] = c
		}
	}
	seconds := time.Since(began).Seconds()
	t.Logf("%s: %.0f devices read a second; load %s", phase, float64(readings.Load()-before)/seconds, gauge.Now())
	for name, c := range sites {
		revision, cpu := c.counters(t)
		t.Logf("| %s, %s | Pss %.0f MiB (anonymous %.0f, peak %.0f) | %.1f writes/s | %.0f %% of a core |",
			phase, name, c.pss/c.probes, c.anon/c.probes, c.peak, (revision-c.revision)/seconds, 100*(cpu-c.cpu)/seconds)
	}
}

// TestDevicesBenchmark measures a site with 500 Modbus devices at 1 Hz beside a site without. It fails on no figure.
func TestDevicesBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_BENCH_DEVICES")
	const count = 500
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, Images: []string{}})
	noError(t, l.Up(t.Context()))
	netns, address := routerOf(t, l.Site(1))
	manifest, _, _ := strings.Cut(fridgeManifest, "---")
	var readings atomic.Int64
	for i := range count {
		at := fmt.Sprintf("%s:%d", address, 10000+i)
		server, err := netnstest.Open(netns, func(_, at string) (*modbus.ModbusServer, error) {
			server, err := modbus.NewServer(&modbus.ServerConfiguration{URL: "tcp://" + at}, restlessFridge{readings: &readings})
			if err != nil {
				return nil, err
			}
			return server, server.Start()
		}, "tcp", at)
		noError(t, err)
		t.Cleanup(func() { _ = server.Stop() })
		manifest += fmt.Sprintf("---\n{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: fridge-%d}, "+
			"spec: {model: fridge, intervalSeconds: 1, modbus: {address: %q}, desired: {setpoint: 4}}}\n", i, at)
	}
	sites := func() map[string]siteCost {
		all := map[string]siteCost{}
		for i, name := range []string{"with devices", "without"} {
			n := l.Site(i + 1).Node(1)
			pids, err := gauge.Parts(n, false)
			api, apiErr := l.Site(i + 1).API(n)
			noError(t, errors.Join(err, apiErr))
			t.Cleanup(api.Close)
			all[name] = siteCost{pids: pids, api: api}
		}
		return all
	}
	applyOn(t, l.Site(1).Node(1), manifest)
	applyOn(t, l.Site(2).Node(1), "{apiVersion: v1, kind: ConfigMap, metadata: {name: kubectl-has-run}}")
	measureSites(t, "while the first statuses are written", 130*time.Second, &readings, sites())
	measureSites(t, "afterwards", 90*time.Second, &readings, sites())
	out, err := l.Site(1).Node(1).Exec(t.Context(), "atoll", "device", "list")
	if good := strings.Count(out, " good "); err != nil || good != 2*count {
		t.Errorf("%d of %d values are good: %v", good, 2*count, err)
	}
}
