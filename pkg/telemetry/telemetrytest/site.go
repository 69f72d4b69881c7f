package telemetrytest

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/telemetry/collect"
	"github.com/atollhq/atoll/pkg/telemetry/ship"
)

// Site is real collectors and a real shipper on a clock that the test moves. Each node has a pod shop/pos that opts in to
// logs.
type Site struct {
	Now      time.Time
	Settings telemetry.Settings
	Nodes    map[string]*collect.Collector
	Shipper  *ship.Shipper
	// Shop, from the next Reboot on, is what each node runs and serves besides.
	Shop *Shop
	// Logged is what Log has written, by node.
	Logged map[string][]string

	t     testing.TB
	dir   string
	hub   ship.Hub
	began time.Time
	host  map[string][]collect.Metric
}

// NewSite returns a site with the default settings.
func NewSite(t testing.TB, hub ship.Hub, now time.Time, nodes ...string) *Site {
	s := &Site{
		Now: now, Settings: telemetry.Settings{Interval: time.Minute, SpoolBytes: 256 << 20, BytesPerDay: 50_000_000},
		Nodes: map[string]*collect.Collector{}, Logged: map[string][]string{},
		t: t, dir: t.TempDir(), hub: hub, began: now, host: map[string][]collect.Metric{},
	}
	for _, node := range nodes {
		s.Nodes[node] = nil
		s.host[node] = collect.Host{Version: "v1.2.3", DataDir: s.dir, Address: netip.MustParseAddr("127.0.0.1"), Started: now}.Metrics()
	}
	s.Reboot()
	t.Cleanup(func() {
		for _, c := range s.Nodes {
			c.Close()
		}
	})
	return s
}

// Reboot makes every node forget what is not on its disk.
func (s *Site) Reboot() {
	settings, now := func() (telemetry.Settings, bool) { return s.Settings, true }, func() time.Time { return s.Now }
	pods := []collect.Pod{{Namespace: "shop", Name: "pos", UID: "1", Ready: true, Annotations: map[string]string{collect.AnnotationLogs: "true"}}}
	for node, before := range s.Nodes {
		if before != nil {
			before.Close() // writes nothing
		}
		cfg := collect.Config{
			Node: node, Dir: filepath.Join(s.dir, node, "spool"), LogDir: filepath.Join(s.dir, node, "logs"), Settings: settings, Now: now,
			AuditLogs: []collect.AuditLog{{Name: "kubernetes.audit", Path: s.AuditFile(node)}},
			Pods:      func() ([]collect.Pod, bool) { return pods, true }, Host: func() []collect.Metric { return vary(s.host[node]) },
		}
		if shop := s.Shop; shop != nil {
			cfg.Requests, cfg.Usage = shop.requests, shop.containers
			cfg.Pods = func() ([]collect.Pod, bool) { return slices.Concat(pods, shop.pods), true }
		}
		s.Nodes[node] = collect.New(cfg)
	}
	s.Shipper = ship.New(ship.Config{
		Hub: s.hub, Settings: settings, Now: now,
		Nodes: func() []string { return slices.Collect(maps.Keys(s.Nodes)) }, Source: func(node string) ship.Source { return s.Nodes[node] },
	})
}

// vary changes the values by about as much as a minute of a busy node does, because constants would compress too well.
func vary(metrics []collect.Metric) []collect.Metric {
	for i := range metrics {
		switch m := &metrics[i]; {
		case strings.Contains(m.Name, "cpu_seconds"):
			m.Value = float64(int64(m.Value*100)+rand.Int64N(12000)) / 100
		case strings.Contains(m.Name, "network"):
			m.Value += float64(rand.Int64N(1e9))
		case strings.Contains(m.Name, "available"), strings.Contains(m.Name, "resident"):
			m.Value = float64(4096 * (1e6 + rand.Int64N(1e5)))
		case strings.Contains(m.Name, "load1"):
			m.Value = float64(rand.Int64N(400)) / 100
		}
	}
	return slices.Clone(metrics)
}

// Log makes the pod of a node write lines.
func (s *Site) Log(node string, lines ...string) {
	s.t.Helper()
	dir := filepath.Join(s.dir, node, "logs", "shop_pos_1", "app")
	err := os.MkdirAll(dir, 0o700)
	file, openErr := os.OpenFile(filepath.Join(dir, "0.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	for _, line := range lines {
		_, writeErr := fmt.Fprintf(file, "%s stdout F %s\n", s.Now.UTC().Format(time.RFC3339Nano), line)
		err = errors.Join(err, writeErr)
	}
	if err := errors.Join(err, openErr, file.Close()); err != nil {
		s.t.Fatal(err)
	}
	s.Logged[node] = append(s.Logged[node], lines...)
}

// Minute moves the clock by a minute and does what the site does in it.
func (s *Site) Minute() {
	s.Now = s.Now.Add(time.Minute)
	for _, c := range s.Nodes {
		c.Scrape(s.t.Context())
		c.ReadAudit()
		c.ReadLogs()
	}
	if s.Now.Sub(s.began)%ship.Period(s.Settings) == 0 {
		s.Shipper.Send(s.t.Context())
	}
}

// Status returns the problems of all nodes with their remedies, one a line.
func (s *Site) Status() (text string) {
	problems := slices.Clone(s.Shipper.Problems())
	for _, c := range s.Nodes {
		problems = append(problems, c.Problems()...)
	}
	for _, p := range problems {
		text += fmt.Sprintf("%v; try: %s\n", p, remedy.Of(p))
	}
	return text
}
