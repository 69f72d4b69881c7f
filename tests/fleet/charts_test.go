package fleet_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// chartApp is the app.yaml of every chart. Its values name the image, and publish the database on the LAN.
const chartApp = `namespace: shop
path: chart
values:
  image: {registry: %q, repository: shop/%s, tag: "1"}
  service: {type: LoadBalancer}
`

// publicChart is a chart of ATOLL_CHARTS, with a client that writes five numbers a second.
type publicChart struct {
	name   string
	image  func(*testing.T) images.Root
	values string
	store  numberStore
	writes salesLog
}

// chartShop is three servers without any setting, in a fleet that `atoll fleet init` has made.
type chartShop struct {
	*shop
	charts []*publicChart
}

// Charts that know nothing of atoll lose no data with its defaults.
func TestPublicCharts(t *testing.T) {
	tier.Soak(t, 9*time.Minute, tier.Charts)
	if os.Getenv("ATOLL_CHARTS") == "" || os.Getenv("ATOLL_CHART_SERVERS") == "" {
		t.Skip("needs ATOLL_CHARTS and ATOLL_CHART_SERVERS: scripts/soak TestPublicCharts")
	}
	// Without a size, groundhog2k's charts make no claim. Redis by default acknowledges what it has not stored.
	postgres := &publicChart{name: "postgres", image: postgresChartImage, store: postgresNumbers(terminalPIN),
		values: "  storage: {requestedSize: 1Gi}\nvaluesFiles: [secrets.yaml]\n"}
	redis := &publicChart{name: "redis", image: redisChartImage, store: redisNumbers{},
		values: "  storage: {requestedSize: 1Gi}\n  redisConfig: |\n    appendonly yes\n    appendfsync always\n"}
	mariadb := &publicChart{name: "mariadb", image: mariadbChartImage, values: "  auth: {database: shop}\n"}
	s := openChartShop(t, postgres, redis, mariadb)
	// The client keeps the generated password, so the restore must bring it back.
	password, err := base64.StdEncoding.DecodeString(
		s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "secret", "mariadb", "-o", "jsonpath={.data.mariadb-root-password}"))
	noError(t, err)
	mariadb.store = mariadbNumbers(string(password))
	for _, c := range s.charts {
		s.startWriting(c)
	}
	s.awaitWrites()
	s.awaitCopies()

	for spared := slices.Clone(s.charts); len(spared) > 0; {
		dead, hit := s.busiestNode(spared)
		spared = slices.DeleteFunc(spared, func(c *publicChart) bool { return slices.Contains(hit, c) })
		s.loseNode(dead)
	}
	s.loseSite()
}

func openChartShop(t *testing.T, charts ...*publicChart) *chartShop {
	l := lab.New(t, lab.Options{Binary: binary(t), Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{}, DiskMB: 8000})
	s := &chartShop{&shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes()}, charts}
	s.hub.start()
	s.token = s.hub.atoll("fleet", "site", "add", shopName)
	s.install(s.token, s.nodes...)
	s.start(s.nodes...)
	t.Cleanup(s.describeFailure)

	s.work = newWorktree(s.hub, "ann")
	var recipient string
	s.key, recipient = keyFile(t)
	s.hub.atoll("fleet", "init", "--backup-recipient", recipient, s.work.dir)
	files := map[string]string{}
	for _, c := range charts {
		s.work.pushArchive("shop/"+c.name+":1", packChartImage(t, c.name, c.image(t)))
		noError(t, os.CopyFS(filepath.Join(s.work.dir, "apps", c.name, "chart"), os.DirFS(filepath.Join(os.Getenv("ATOLL_CHARTS"), c.name))))
		files["apps/"+c.name+"/app.yaml"] = fmt.Sprintf(chartApp, s.hub.address, c.name) + c.values
	}
	secrets := filepath.Join(s.work.dir, "apps", "postgres", "secrets.yaml")
	noError(t, os.WriteFile(secrets, []byte("settings: {superuserPassword: {value: "+terminalPIN+"}}\n"), 0o600))
	s.hub.atoll("fleet", "secret", "encrypt", "--encrypted-regex", ".*", secrets)
	s.work.commit("Three charts", files)
	pushed := s.work.git("push", "hub", "main")
	s.logf("%s", pushed)
	s.release = s.work.released(pushed)
	s.awaitTrading(shopName)
	return s
}

// startWriting turns to the next node after a failure, as the shop has no virtual IP.
func (s *chartShop) startWriting(c *publicChart) {
	eventually(s.t, 2*time.Minute, c.name+" on the LAN", func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		return c.store.create(ctx, s.nodes[0].Address())
	})
	var writing sync.WaitGroup
	s.t.Cleanup(writing.Wait)
	writing.Go(func() {
		for number, failures := int64(1), 0; s.t.Context().Err() == nil; number++ {
			write, next := sale{number: number, began: time.Now()}, time.After(200*time.Millisecond)
			ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
			write.err = c.store.add(ctx, s.nodes[failures%len(s.nodes)].Address(), number)
			cancel()
			write.ended = time.Now()
			c.writes.add(write)
			if write.err != nil {
				failures++
			}
			<-next
		}
	})
}

func (s *chartShop) awaitWrites() {
	s.t.Helper()
	called := time.Now()
	for _, c := range s.charts {
		eventually(s.t, 3*time.Minute, "writes to "+c.name, func() error { return c.writes.selling(called) })
	}
}

var healthyVolume = regexp.MustCompile(`shop/\S+ +healthy .*(n\d current.*){3}`)

// awaitCopies waits until the site would survive the loss of any node.
func (s *chartShop) awaitCopies() {
	s.t.Helper()
	eventually(s.t, 4*time.Minute, "three nodes that can fail over, with a copy of each volume", func() error {
		client, err := s.site.API(s.nodes[0])
		if err != nil {
			return err
		}
		defer client.Close()
		for _, n := range s.nodes {
			if err := errors.Join(n.Ready(s.t.Context()), client.CanFailOver(s.t.Context(), n)); err != nil {
				return err
			}
		}
		list, err := s.nodes[0].Exec(s.t.Context(), "atoll", "volume", "list")
		if err != nil || len(healthyVolume.FindAllString(list, -1)) != len(s.charts) {
			return errors.Join(errors.New(list), err)
		}
		s.logf("the volumes are whole:\n%s", list)
		return nil
	})
}

// busiestNode returns the node that runs the most of some charts, and those charts.
func (s *chartShop) busiestNode(charts []*publicChart) (busiest *lab.Node, hit []*publicChart) {
	s.t.Helper()
	pods := s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "pods", "--field-selector", "status.phase=Running",
		"-o", `jsonpath={range .items[*]}{.spec.nodeName}/{.metadata.name} {end}`)
	s.logf("the pods: %s", pods)
	for _, n := range s.nodes {
		elsewhere := func(c *publicChart) bool { return !strings.Contains(pods, n.Hostname()+"/"+c.name+"-") }
		if here := slices.DeleteFunc(slices.Clone(charts), elsewhere); len(here) > len(hit) {
			busiest, hit = n, here
		}
	}
	if busiest == nil {
		s.t.Fatal("no node runs the charts")
	}
	return busiest, hit
}

func (s *chartShop) loseNode(dead *lab.Node) {
	s.logf("=== %s loses its power, and is replaced", dead.Hostname())
	died := time.Now()
	s.kill(dead)
	s.awaitWrites()
	noError(s.t, dead.Blank(s.t.Context()))
	s.install(s.token, dead)
	s.start(dead)
	s.awaitCopies()
	s.awaitWrites()
	s.wantWrites(died, time.Now())
}

func (s *chartShop) loseSite() {
	s.logf("=== the shop burns down, and is restored")
	s.logf("%s", s.awaitShown(shopName, "Verdict: can trade"))
	s.awaitCompleteBackup() // which nobody has ordered
	backedUp := time.Now()
	s.on(s.nodes[0], "backup", "now")
	burnt := time.Now()
	s.kill(s.nodes...)
	for _, n := range s.nodes {
		noError(s.t, n.Blank(s.t.Context()))
	}
	// The command ends with its timeout, and is run again below.
	_, printed, _ := s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s")
	s.installAsPrinted(printed, s.nodes...)
	s.recover("restore", shopName)
	s.awaitWrites()
	s.wantWrites(burnt, backedUp)
	s.awaitCopies()
	s.logf("%s", s.awaitShown(shopName, "Verdict: can trade"))
}

func (s *chartShop) awaitCompleteBackup() {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a complete backup", func() error {
		_, err := s.hub.ask("fleet", "site", "backups", "check", shopName)
		return err
	})
}

// wantWrites logs the longest gap since a fault. It fails if a write is lost that was acknowledged before a time.
func (s *chartShop) wantWrites(fault, until time.Time) {
	s.t.Helper()
	for _, c := range s.charts {
		acknowledged := slices.DeleteFunc(c.writes.since(time.Time{}), func(w sale) bool { return w.err != nil })
		var stored map[int64]bool
		eventually(s.t, time.Minute, "the numbers in "+c.name, func() (err error) {
			ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
			defer cancel()
			stored, err = c.store.list(ctx, s.nodes[0].Address())
			return err
		})
		var due, found int
		var gap time.Duration
		for i, w := range acknowledged {
			if i > 0 && w.ended.After(fault) {
				gap = max(gap, w.ended.Sub(acknowledged[i-1].ended))
			}
			if w.ended.Before(until) {
				if due++; stored[w.number] {
					found++
				}
			}
		}
		s.logf("result %s: %.1f s without a write; %d acknowledged, %d found", c.name, gap.Seconds(), due, found)
		if found != due || due == 0 {
			s.t.Errorf("%s has lost %d of %d writes", c.name, due-found, due)
		}
	}
}

func (s *chartShop) describeFailure() {
	if !s.t.Failed() {
		return
	}
	s.t.Log(tier.Diagnostics)
	s.t.Log(s.hub.ask("fleet", "site", "show", shopName))
	for _, n := range s.nodes {
		ctx, cancel := lab.Within(30*time.Second, "the status")
		out, err := n.Exec(ctx, "sh", "-c", `atoll status; atoll volume list; k="atoll kubectl -n shop --request-timeout 3s"
			$k get pods,pvc -o wide && $k get events && for pod in $($k get pods -o name); do $k logs --all-containers --tail 20 $pod; done`)
		cancel()
		s.t.Log(n.Name()+":", out, err)
		if err == nil {
			return
		}
	}
}
