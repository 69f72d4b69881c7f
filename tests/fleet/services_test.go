package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A head office queries a shop's PostgreSQL by name. The two are connected to different replicas of the hub.
func TestServicesBetweenSites(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := newTwoSites(t, 2)
	hub, stock := s.hubs[0], s.addressOf("stock")
	if names := strings.Fields(hub.kubectl("get", "sites", "-o", "jsonpath={.items[*].status.hub}")); names[0] == names[1] {
		t.Fatalf("both sites are connected to %s", names[0])
	}

	t.Log("the name without a site works too, also for many clients at once")
	_, err := s.pgbench("stock.default.svc.clusterset.local", "SELECT 1", "-C", "-c", "20", "-t", "3")
	noError(t, err)

	t.Log("a Service that is not exported is unreachable")
	if _, err := s.connect(s.addressOf("private")); err == nil {
		t.Fatal("the head office has connected")
	}
	s.awaitReason("private", "does not export default/private to site hq")

	t.Log("the hub's side connects through either replica")
	for _, h := range s.hubs {
		args := slices.Concat(h.in, []string{"psql", "-h", "127.0.0.1", "-p", s.forward(h, stockAtShop+":5432"), "-U", "postgres", "-Atc", "SELECT 6*7"})
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); string(out) != "42\n" {
			t.Fatalf("psql: %v: %s", err, out)
		}
	}

	t.Log("the hub and the shop have audited the caller")
	audit, err := os.ReadFile(filepath.Join(s.hubs[1].dir, "audit-fleet.log"))
	noError(t, err)
	session := regexp.MustCompile(`"service.open","user":"site:hq".*"session":"(\w+)"`).FindSubmatch(audit)
	if session == nil {
		t.Fatalf("the hub's audit log:\n%s", audit)
	}
	line, err := onNode(t, s.shop, "grep", string(session[1]), "/var/lib/atoll/agent/logs/services.log")
	if err != nil || !strings.Contains(line, "site hq") {
		t.Fatalf("the shop's audit log: %s, %v", line, err)
	}

	t.Log("each site's budget holds")
	for _, site := range []string{"shop-7", "hq"} {
		s.expectBudget(site, stock)
	}

	t.Log("a silent cut fails new clients within 2 s, and open connections within a minute")
	open, err := s.connect(stock)
	noError(t, err)
	noError(t, s.lab.Site(1).CutWAN())
	cut := time.Now()
	s.expectConnectError(stock)
	s.awaitReason("stock", "shop-7")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := open.Ping(ctx); err == nil || ctx.Err() != nil {
		t.Fatalf("the open connection: %v", err)
	}
	t.Logf("the open connection failed %s after the cut", time.Since(cut).Round(time.Second))
	noError(t, s.lab.Site(1).HealWAN())
	s.awaitQuery(stockAtShop)

	t.Log("so does a cut of the client's own uplink")
	noError(t, s.lab.Site(2).CutWAN())
	s.expectConnectError(stock)
	noError(t, s.lab.Site(2).HealWAN())
	s.awaitQuery(stockAtShop)

	t.Log("the import keeps its address across a restart")
	noError(t, s.hq.Restart(t.Context()))
	s.awaitQuery(strings.TrimSuffix(stock, ":5432"))

	t.Log("a push that withdraws the export ends open connections")
	open, err = s.connect(stock)
	noError(t, err)
	s.work.commit("not to the head office", map[string]string{"stock/export.yaml": fmt.Sprintf(stockExport, "shop-*")})
	s.work.push()
	eventually(t, 2*time.Minute, "the end of the connection", func() error {
		if open.Ping(t.Context()) == nil {
			return errors.New("it still works")
		}
		return nil
	})
	if _, err := s.connect(stock); err == nil {
		t.Fatal("the head office has connected again")
	}
	s.awaitReason("stock", "does not export default/stock to site hq")

	t.Log("an import of many sites has a name for each, and none without a site")
	sites := []string{"hq"}
	for i := range 50 {
		sites = append(sites, fmt.Sprint("shop-", i))
	}
	s.work.commit("all shops", map[string]string{
		"stock/export.yaml": fmt.Sprintf(stockExport, "hq"), "reports/imports.yaml": fmt.Sprintf(serviceImport, "stock", strings.Join(sites, ",")),
	})
	awaitActive(hub, s.work.push(), 2)
	s.awaitQuery(stockAtShop)
	for host, want := range map[string]string{
		"stock.default": "could not translate host name", "shop-7.private.default": "could not translate host name",
		"shop-49.stock.default": "connection to server at", "hq.stock.default": "connection to server at",
	} {
		if out, err := s.pgbench(host+".svc.clusterset.local.", "SELECT 1", "-t", "1"); !strings.Contains(fmt.Sprint(out, err), want) {
			t.Errorf("%s: %s, %v", host, out, err)
		}
	}
}

func (s *twoSites) expectConnectError(address string) {
	s.t.Helper()
	for range 3 {
		began := time.Now()
		_, err := s.connect(address)
		took := time.Since(began)
		if s.t.Logf("after %s: %v", took.Round(time.Millisecond), err); err == nil || pgconn.Timeout(err) {
			s.t.Error("the connection was not refused")
		}
	}
}

// expectBudget checks only that a download is not too fast, which a slow machine cannot fail.
func (s *twoSites) expectBudget(site, address string) {
	s.t.Helper()
	const budget, size = 200_000, 800_000
	set := func(n int) {
		s.hubs[0].kubectl("patch", "site", site, "--type", "merge", "-p", fmt.Sprintf(`{"spec":{"network":{"bytesPerSecond":%d}}}`, n))
	}
	conn, err := s.connect(address)
	noError(s.t, err)
	download := func(done func(took time.Duration) bool) func() error {
		return func() error {
			began := time.Now()
			_, err := conn.Exec(s.t.Context(), fmt.Sprintf("SELECT repeat('x', %d)", size))
			noError(s.t, err)
			if took := time.Since(began); !done(took) {
				return fmt.Errorf("%d bytes took %s", size, took)
			}
			s.t.Logf("%s: %d bytes took %s", site, size, time.Since(began).Round(time.Millisecond))
			return nil
		}
	}
	const paced = size / budget * time.Second * 9 / 10
	set(budget)
	eventually(s.t, time.Minute, "the budget of "+site, download(func(took time.Duration) bool { return took > paced }))
	set(0)
	eventually(s.t, time.Minute, "the end of the budget of "+site, download(func(took time.Duration) bool { return took < paced/2 }))
}

// The figures of docs/fleet/services-between-sites.md. The direct path uses the same uplinks, without TLS.
func TestServicesBenchmark(t *testing.T) {
	tier.Manual(t, "ATOLL_SERVICES_BENCH")
	s := newTwoSites(t, 1)
	average := regexp.MustCompile(`latency average = ([0-9.]+) ms`)
	measure := func(link, name, statement string, flags ...string) {
		var ms []float64
		for _, path := range [][]string{{s.shop.Address().String(), "30432"}, {stockAtShop, "5432"}} {
			out, err := s.pgbench(path[0], statement, append(flags, "-p", path[1], "-T", "2")...)
			noError(t, err)
			n, err := strconv.ParseFloat(average.FindStringSubmatch(out)[1], 64)
			noError(t, err)
			ms = append(ms, n)
		}
		t.Logf("%-22s %-20s direct %9.3f ms   relayed %9.3f ms", link, name, ms[0], ms[1])
	}
	all := func(link string) {
		measure(link, "query", "SELECT 1")
		measure(link, "connect and query", "SELECT 1", "-C")
		measure(link, "download of 2 MB", "SELECT repeat('x', 2000000)")
	}
	all("unshaped")
	uplink := lab.Quality{Delay: 10 * time.Millisecond, BitsPerSecond: 20_000_000}
	for site := 1; site <= 2; site++ {
		noError(t, s.lab.Site(site).ShapeWAN(lab.Shape{To: uplink, From: uplink}))
	}
	s.awaitQuery(stockAtShop)
	all("20 Mbit/s, 10 ms each")
}
