package fleet_test

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// officeChart has what the shop of the story lacks: a generated password, a hook, logs for telemetry, and a volume
// that is small enough for a fixture.
const officeChart = `apiVersion: v1
kind: Secret
metadata: {name: office}
stringData:
  password: {{ randAlphaNum 16 | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: office-hook
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: office}
spec:
  serviceName: office
  selector: {matchLabels: {app: office}}
  template:
    metadata:
      labels: {app: office}
      annotations: {telemetry.atoll.dev/logs: "true"}
    spec:
      securityContext: {fsGroup: 1000}
      containers:
        - name: office
          image: %s/shop/db:1
          command: [/bin/sh, -c, "while echo the office is open; do sleep 5; done"]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}
`

const officeSettings = "  telemetry: {intervalSeconds: 10}\n  dns: {hosts: [{ip: 192.0.2.7, hostnames: [scales.shop.example]}]}\n"

// The hub and then the shop upgrade from the second release, as docs/fleet/upgrade.md says, while the till sells.
// Afterwards the shop burns down, and comes back from a backup that the second release took.
func TestShopUpgrade(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.SecondRelease)
	old := shopOptions{binary: releases.SecondBinary(t), noChecks: true, plainDisks: true}
	s := openShop(t, old)
	s.openOffice(old)
	backupBegan := time.Now()
	for _, text := range []string{"receipt-0001", "receipt-0002"} { // the second backup is incremental
		s.inOffice("echo " + text + " >/data/" + text + " && sync -f /data")
		s.on(s.nodes[0], "backup", "now")
	}
	backupEnded := time.Now().Add(time.Second) // backups are chosen by whole seconds
	if os.Getenv("ATOLL_RECORD") != "" {
		s.recordFixtures()
	}
	password, before := s.officePassword(), s.workloads()

	binaries := t.TempDir()
	s.withoutRefusal("the upgrade of the hub", func() { s.upgradeHub(binaries) })
	upgradeBegan := time.Now()
	s.withOnlyLookupsFailing(func() { s.upgradeSite(binaries) })
	s.restartInTurn() // the upgraded nodes fail no lookup
	s.wantAllSales()
	s.work.commit("Check a sale", map[string]string{"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + officeSettings})
	s.release = s.work.push()
	s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	if after := s.workloads(); after != before {
		t.Errorf("after the upgrade the shop has\n%s\nand before it had\n%s", after, before)
	}

	s.restoreOnOneServer(backupEnded)
	if lost := s.lostSales(); len(lost) == 0 || lost[0].began.After(upgradeBegan) {
		t.Error("all sales until the upgrade are there, so the restore has not used the old backup")
	}
	s.wantSalesUntil(backupBegan)
	expectMatch(t, s.inOffice("cat /data/receipt-*"), "receipt-0001\nreceipt-0002")
	if s.officePassword() != password {
		t.Error("the office has another generated password after the restore")
	}
}

func (s *shop) openOffice(o shopOptions) {
	s.t.Helper()
	s.on(s.nodes[0], "kubectl", "-n", "kube-system", "create", "configmap", "coredns-custom",
		"--from-literal", "printer.override=rewrite name printer.shop.example scales.shop.example")
	s.work.commit("The office", map[string]string{
		"apps/office/app.yaml":                    "path: chart\n",
		"apps/office/chart/Chart.yaml":            "apiVersion: v2\nname: office\nversion: 1.0.0\n",
		"apps/office/chart/templates/office.yaml": fmt.Sprintf(officeChart, s.hub.address),
		"apps/settings/settings.yaml":             s.settingsFile(o) + officeSettings,
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
}

func (s *shop) inOffice(script string) (out string) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, "a command in the office's pod", func() (err error) {
		out, err = onNode(s.t, s.nodes[0], "atoll", "kubectl", "-n", "shop", "exec", "office-0", "--", "/bin/sh", "-c", script)
		return err
	})
	return out
}

func (s *shop) officePassword() string {
	s.t.Helper()
	return s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "secret", "office", "-o", "go-template={{base64decode .data.password}}")
}

// workloads describes what an upgrade must leave alone. A hook that runs again gets another UID.
func (s *shop) workloads() string {
	s.t.Helper()
	return s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "pods,pvc,secrets,configmaps", "-o",
		`jsonpath={range .items[*]}{.metadata.name} {.metadata.uid} {.data.password} {.status.containerStatuses[*].containerID}{"\n"}{end}`)
}

// upgradeHub ends when the old site has taken a release from today's hub.
func (s *shop) upgradeHub(binaries string) {
	s.t.Helper()
	s.hub.stop(syscall.SIGTERM)
	s.hub.binary, s.hub.flags = binary(s.t), []string{"--binaries", binaries}
	s.hub.start()
	s.work.commit("A notice for the old site", map[string]string{
		"apps/notice/app.yaml": "namespace: default\n", "apps/notice/notice.yaml": configMap("notice", "upgrade tonight"),
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
	if verdict, err := s.hubVerdict(); err == nil && verdict.Current() {
		s.t.Errorf("a site that gives no verdict has one at the hub: %s", verdict.Line(time.Now()))
	}
}

// withOnlyLookupsFailing is withoutRefusal for work that stops nodes of the second release. That binary does not pass
// its DNS queries on before it stops, and the till API looks up the database for every sale.
func (s *shop) withOnlyLookupsFailing(work func()) {
	s.t.Helper()
	defer s.sales.patience.Store(s.sales.patience.Swap(int64(30 * time.Second)))
	began := time.Now()
	work()
	s.awaitSelling()
	refused := s.sales.refused(began)
	s.logf("%d of %d sales refused in %s", len(refused), len(s.sales.since(began)), time.Since(began).Round(time.Second))
	for _, sale := range refused {
		if !strings.Contains(sale.err.Error(), "lookup db on") {
			s.t.Errorf("sale %d was refused at %s: %v", sale.number, sale.ended.UTC().Format(time.TimeOnly), sale.err)
		}
	}
}

func (s *shop) upgradeSite(binaries string) {
	s.t.Helper()
	today := offeredBinary(s.t, binary(s.t))
	today.putInto(s.t, binaries)
	files := today.app()
	files["atoll/app.yaml"] = "strategy: {progressDeadline: 20m}\n"
	s.work.commit("Today's version", files)
	s.release = s.work.push()
	eventually(s.t, 10*time.Minute, "the upgraded site", func() error {
		site, err := s.atHub()
		if err == nil && (site.Status.Current != s.release || site.Status.Capability != wire.Capability) {
			err = fmt.Errorf("the site runs %s at capability level %d: %s", site.Status.Current, site.Status.Capability, site.Status.Message)
		}
		return err
	})
	for _, n := range s.nodes {
		if version := s.on(n, "version"); !strings.Contains(version, today.version) {
			s.t.Errorf("%s has %s, want %s", n.Hostname(), version, today.version)
		}
	}
	s.awaitWhole()
}

// restoreOnOneServer loses all nodes, and restores the last backup before a time with the binary under test.
func (s *shop) restoreOnOneServer(before time.Time) {
	s.t.Helper()
	s.kill(s.nodes...)
	s.nodes = s.nodes[:1]
	noError(s.t, s.nodes[0].Configure(func(c *lab.Config) { c.Binary = binary(s.t) }))
	noError(s.t, s.nodes[0].Blank(s.t.Context()))
	restore := []string{"restore", shopName, "--servers", "1", "--before", before.UTC().Format(time.RFC3339)}
	s.token = s.tokenOf(restore...)
	s.prepare(s.nodes...)
	s.start(s.nodes...)
	s.recover(restore...)
	s.awaitSelling()
}
