package fleet_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/dashboard"
	"github.com/atollhq/atoll/fleet/link/reach"
	"github.com/atollhq/atoll/pkg/network/netnstest"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const (
	// toolPod logs a numbered line five times a second.
	toolPod = `apiVersion: v1
kind: Pod
metadata:
  name: %[1]s
  annotations: {telemetry.atoll.dev/logs: "true"}
spec:
  nodeName: n1
  containers: [{name: tool, image: %[2]q, args: [loop, 200ms, env, HOSTNAME]}]
`
	uplinkSettings = `  telemetry: {intervalSeconds: 5}
  uplink: {meteredAddresses: ["${lte}"], meteredInterfaces: ["wwan*"]}
`
	// paddingBytes make an image that no delta or compression shrinks.
	paddingBytes = 8 << 20
)

// meteredShop has a router with a backup link, a modem in each node, and a receiver of logs and metrics.
type meteredShop struct {
	*shop
	sink *telemetrytest.Sink
	tool []byte
}

// TestShopBackupLink takes a shop to its backup link and back: first by the router, then by the nodes' own modems.
func TestShopBackupLink(t *testing.T) {
	tier.Soak(t, 10*time.Minute)
	s := &meteredShop{shop: openShop(t, shopOptions{plainDisks: true}), tool: toolBinary(t)}
	s.receiveTelemetry()
	s.declareBackupLink()
	began := time.Now()
	s.routerFailsOver()
	s.urgentReleaseOverModem()
	s.wantAllSales()
	s.logf("%d sales, %d refused or late", len(s.sales.since(began)), len(s.sales.refused(began)))
	for _, o := range s.sales.outages(began) {
		s.logf("no sales for %s", o)
	}
	if refused, all := len(s.sales.refused(began)), len(s.sales.since(began)); refused*20 > all {
		t.Errorf("%d of %d sales were refused", refused, all)
	}
}

// throughHub returns the arguments for kubectl in the shop's namespace, over the site's uplink.
func (c *chain) throughHub(args ...string) []string {
	return append([]string{"kubectl", "--server", reach.URL(c.hub.url(), shopName), "-n", "shop"}, args...)
}

func toolBinary(t *testing.T) []byte {
	root, err := lab.Repository()
	noError(t, err)
	path := filepath.Join(root, "out", "images", "programs", "tool")
	noError(t, lab.BuildStatic(t.Context(), root, "./tests/images/tool", path))
	content, err := os.ReadFile(path)
	noError(t, err)
	return content
}

func (s *meteredShop) receiveTelemetry() {
	listener, err := netnstest.Open(strings.TrimPrefix(s.hub.in[1], "--net="), net.Listen, "tcp", labSink)
	noError(s.t, err)
	s.sink = &telemetrytest.Sink{}
	server := &http.Server{Handler: s.sink, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { _ = server.Close() })
	s.hub.stop(syscall.SIGTERM)
	s.hub.flags = []string{"--metrics-url", "http://" + labSink + "/write", "--logs-url", "http://" + labSink + "/v1/logs"}
	s.hub.start()
	s.admin = signIn(s.hub, "night-shift")
}

// commitTool commits an app with an image of its own, and returns the least that its download can take.
func (s *meteredShop) commitTool(name string, padding int) (imageBytes int64) {
	noise := make([]byte, padding)
	_, _ = rand.Read(noise) // never fails
	s.work.pushImage("shop/"+name+":1", "tool", slices.Concat(s.tool, noise))
	s.work.commit(name, map[string]string{
		"apps/" + name + "/app.yaml": "{}\n", "apps/" + name + "/pod.yaml": fmt.Sprintf(toolPod, name, s.hub.address+"/shop/"+name+":1"),
	})
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	_, err := packer.Write(s.tool)
	noError(s.t, errors.Join(err, packer.Close()))
	return int64(packed.Len() + padding)
}

func (s *meteredShop) declareBackupLink() {
	lte, err := s.site.AddBackupLink()
	noError(s.t, err)
	declare := func(addresses string) {
		s.work.commit("The backup link", map[string]string{
			"sites/shop.yaml":             fmt.Sprintf("site: %s\ntimeZone: UTC\nvariables: {lte: %q}\n", shopName, addresses),
			"apps/settings/app.yaml":      "variables: {lte: {type: string, default: ''}}\n",
			"apps/settings/settings.yaml": strings.Replace(s.settingsFile(shopOptions{}), "2m", "1m", 1) + uplinkSettings,
		})
	}
	declare("198.51.100.0/33")
	out, err := s.work.try("push", "hub", "main")
	if s.logf("a wrong variable:\n%s", out); err == nil || !strings.Contains(out, "198.51.100.0/33") {
		s.t.Fatal("the push was not refused")
	}
	declare("198.51.100.0/24, " + lte.String())
	s.commitTool("journal", 0)
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.hubSays(`Uplink: +the main link, through interface eth0; the hub sees 10\.`, "fleet", "site", "show", shopName)
	eventually(s.t, 2*time.Minute, "the first logs", func() error {
		if len(s.shippedLogs()) == 0 {
			return errors.New("none")
		}
		return nil
	})
}

func (s *meteredShop) shippedLogs() []string { return s.sink.Lines(shopName + "/n1/shop/journal/tool") }

func (s *meteredShop) backupsSaved() (n int) {
	for _, node := range s.nodes {
		log, err := node.Logs()
		noError(s.t, err)
		n += strings.Count(log, "backup saved")
	}
	return n
}

func (s *meteredShop) uplinkBytes() (main, backup int64) {
	main, backup, err := s.site.UplinkBytes()
	noError(s.t, err)
	return main, backup
}

// awaitLink waits until the hub has the site on one link, and logs how long that took.
func (s *meteredShop) awaitLink(metered bool) {
	began := time.Now()
	eventually(s.t, 3*time.Minute, "the other link", func() error {
		site, err := s.atHub()
		if link := site.Status.Link; link == nil || link.Metered != metered {
			return errors.Join(err, fmt.Errorf("the link is %+v", link))
		}
		return nil
	})
	s.logf("metered=%t at the hub after %s", metered, time.Since(began).Round(time.Second))
}

func (s *meteredShop) routerFailsOver() {
	noError(s.t, s.site.ShapeWAN(lab.Shape{To: lab.Quality{BitsPerSecond: 4_000_000}}))
	imageBytes := s.commitTool("catalog", paddingBytes)
	start, _ := s.uplinkBytes()
	s.release = s.work.push()
	eventually(s.t, 2*time.Minute, "half of the image", func() error {
		if now, _ := s.uplinkBytes(); now-start < paddingBytes {
			return fmt.Errorf("%d bytes", now-start)
		}
		return nil
	})
	noError(s.t, s.site.UseBackupLink(true))
	failed := time.Now()
	s.awaitLink(true)
	logs, backups, metrics := len(s.shippedLogs()), s.backupsSaved(), s.sink.Others.Load()

	s.wantPauseShown()
	s.release = s.pushTill("2")
	s.hubSays(`^2 2$`, s.throughHub("get", "deployment", "till", "-o",
		"jsonpath={.spec.template.spec.containers[0].env[0].value} {.status.updatedReplicas}")...)
	s.awaitScript(s.nodes[0], "atoll status | grep 'scheduled backups are paused'")
	s.hook.await("firing", "UplinkMetered", "backup link")
	s.awaitHubVerdict(wire.CanTrade, "", "")
	written := strings.Split(s.hub.atoll(s.throughHub("logs", "journal")...), "\n")
	cut, metered := s.uplinkBytes()
	s.logf("the backup link carried %d bytes in %s; %d log lines wait", metered, time.Since(failed).Round(time.Second), len(written)-logs)
	if metered > paddingBytes/8 || len(s.shippedLogs()) != logs || s.backupsSaved() != backups || s.sink.Others.Load() == metrics {
		s.t.Errorf("on the backup link: %d log lines, %d backups and %d batches of metrics; want only metrics, and few bytes",
			len(s.shippedLogs())-logs, s.backupsSaved()-backups, s.sink.Others.Load()-metrics)
	}

	noError(s.t, errors.Join(s.site.UseBackupLink(false), s.site.HealWAN()))
	s.awaitLink(false)
	s.awaitTrading(shopName)
	eventually(s.t, 2*time.Minute, "the backup and the logs that waited", func() error {
		got := s.shippedLogs() // a batch that the failover has cut may arrive twice
		missing := slices.DeleteFunc(slices.Clone(written), func(line string) bool { return slices.Contains(got, line) })
		if len(missing) > 0 || s.backupsSaved() == backups {
			return fmt.Errorf("%d of %d lines are missing, %d backups", len(missing), len(written), s.backupsSaved()-backups)
		}
		return nil
	})
	end, _ := s.uplinkBytes()
	s.logf("the main link carried %d bytes before the failover, and %d after it", cut-start, end-cut)
	if end-cut > imageBytes {
		s.t.Errorf("the download of %d bytes began again", imageBytes)
	}
}

// wantPauseShown asks every place where an operator would look.
func (s *meteredShop) wantPauseShown() {
	const link = "the site is on its backup link"
	s.hubSays(`(?s)Uplink: +since .*`+link+`.*catalog +pending .*download is paused`, "fleet", "site", "show", shopName)
	s.hubSays(`(?s)download is paused.*`+link+`.*override`, "fleet", "why", shopName)
	s.hubSays(`1 site on the backup link`, "fleet", "status")
	s.hubSays(`1 postponed`, "fleet", "rollout", "show", s.release)
	for _, n := range s.nodes {
		s.awaitScript(n, "atoll status | grep 'backups and logs are paused' && atoll status | grep 'app catalog.*paused'")
	}
	var page dashboard.SiteDetail
	noError(s.t, s.hubJSON("/ui/api/sites/"+shopName, &page))
	wantText(s.t, page.Health+" "+page.Why, "short", link)
}

func (s *meteredShop) urgentReleaseOverModem() {
	useModems := func(on bool) {
		for _, n := range s.nodes {
			noError(s.t, n.UseModem(on))
		}
		s.awaitLink(on)
	}
	modemBytes := func() (total int64) {
		for _, n := range s.nodes {
			one, err := n.ModemBytes()
			noError(s.t, err)
			total += one
		}
		return total
	}
	for _, n := range s.nodes {
		noError(s.t, n.AddModem())
	}
	useModems(true)
	s.commitTool("hotfix", paddingBytes)
	s.release = s.work.push()
	s.hubSays(`(?s)interface wwan0.*hotfix +pending .*download is paused`, "fleet", "site", "show", shopName)
	before := modemBytes()
	s.hub.atoll("fleet", "rollout", "override", s.release, "--reason", "urgent")
	s.awaitTrading(shopName)
	after := modemBytes()
	if s.logf("the modems carried %d bytes before the override, and %d with it", before, after); before > paddingBytes/8 || after < paddingBytes {
		s.t.Error("want the image only with the override")
	}
	backups := s.backupsSaved()
	if s.on(s.nodes[0], "backup", "now"); s.backupsSaved() == backups {
		s.t.Error("a requested backup was not made")
	}
	useModems(false)
}
