package fleet_test

import (
	"errors"
	"fmt"
	"regexp"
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

// The hub and a selling shop of the release before this one upgrade as docs/fleet/upgrade.md says, and the shop goes
// back. Afterwards it burns down, and comes back from a backup which that release took.
func TestShopUpgrade(t *testing.T) {
	tier.Soak(t, 12*time.Minute, tier.SixthRelease)
	binaries := t.TempDir()
	options := shopOptions{binary: releases.V06.Binary(t), plainDisks: true, hubFlags: []string{"--binaries=" + binaries}}
	old, today := offeredBinary(t, options.binary), offeredBinary(t, binary(t))
	if old.version == today.version {
		t.Fatalf("the binary under test is %s itself: scripts/build", old.version)
	}
	old.putInto(t, binaries)
	today.putInto(t, binaries)
	s := openShop(t, options)
	s.openOffice(options)
	backupBegan := time.Now()
	s.backUpReceipts()
	backupEnded := time.Now().Add(time.Second) // backups are chosen by whole seconds
	password, taints := s.officePassword(), s.watchTaints()

	// Neither version may take a node that restarts, or that runs the other version, for a failed one.
	undisturbed := func(step string, work func(step string)) {
		t.Helper()
		before := s.workloads()
		work(step)
		s.wantAllSales()
		if after := s.workloads(); after != before {
			t.Errorf("after %s the shop has\n%s\nand before it had\n%s", step, after, before)
		}
		for _, taint := range taints.take() {
			t.Errorf("%s has tainted %s", step, taint)
		}
	}
	changeTo := func(version offered) func(string) {
		return func(step string) {
			s.releaseVersion(step, version)
			// The nodes may change their promises only once all of them have run one version for a while.
			s.withoutRefusal("the time after "+step, func() { time.Sleep(90 * time.Second) })
		}
	}
	undisturbed("the upgrade of the hub", func(step string) { s.withoutRefusal(step, s.upgradeHub) })
	undisturbed("the upgrade of the shop", changeTo(today))
	s.replaceTills() // the old version will have to manage pods that today's has started
	undisturbed("the return", changeTo(old))
	s.replaceTills()

	// The watch must be able to fail, also after every API server has restarted twice.
	s.on(s.nodes[0], "kubectl", "taint", "node", s.nodes[0].Hostname(), "watched=yes:PreferNoSchedule")
	eventually(t, time.Minute, "the watch of the taints", func() error {
		if len(taints.take()) == 0 {
			return errors.New("a taint goes unnoticed")
		}
		return nil
	})

	s.restoreOnOneServer(backupEnded)
	if len(s.lostSales()) == 0 {
		t.Error("all sales are there, so the restore has not used the old backup")
	}
	s.wantSalesUntil(backupBegan)
	expectMatch(t, s.inOffice("cat /data/receipt-*"), "receipt-0001\nreceipt-0002")
	if s.officePassword() != password {
		t.Error("the office has another generated password after the restore")
	}
}

// backUpReceipts makes two backups, of which the second is incremental.
func (s *shop) backUpReceipts() {
	s.t.Helper()
	for _, text := range []string{"receipt-0001", "receipt-0002"} {
		s.inOffice("echo " + text + " >/data/" + text + " && sync -f /data")
		s.on(s.nodes[0], "backup", "now")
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
func (s *shop) upgradeHub() {
	s.t.Helper()
	s.hub.stop(syscall.SIGTERM)
	s.hub.binary = binary(s.t)
	s.hub.start()
	s.work.commit("A notice for the old site", map[string]string{
		"apps/notice/app.yaml": "namespace: default\n", "apps/notice/notice.yaml": configMap("notice", "upgrade tonight"),
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
}

// releaseVersion moves the shop to another binary with a push, and allows no refused sale meanwhile.
func (s *shop) releaseVersion(what string, version offered) {
	s.t.Helper()
	s.withoutRefusal(what, func() {
		s.work.commit("atoll "+version.version, map[string]string{
			"apps/atoll/app.yaml":             "strategy: {progressDeadline: 20m}\n",
			"apps/atoll/cluster-version.yaml": version.annotated("1.37", "24h")["atoll/cluster-version.yaml"],
		})
		s.release = s.work.push()
		s.awaitOutput(s.nodes, "atoll version", regexp.QuoteMeta(version.version))
		s.hubSays("it runs "+s.release, "fleet", "why", shopName, "--app", "atoll")
		s.awaitWhole()
		s.awaitVerdict(s.nodes[0], wire.CanTrade, "", "its trade check passes")
	})
}

func (s *shop) replaceTills() {
	s.t.Helper()
	s.inShopNamespace("delete", "pods", "--selector", "app=till", "--timeout", "2m")
	s.inShopNamespace("rollout", "status", "deployment/till", "--timeout", "2m")
	s.awaitSelling()
}

func (s *shop) awaitOutput(nodes []*lab.Node, script, pattern string) {
	s.t.Helper()
	for _, n := range nodes {
		eventually(s.t, 8*time.Minute, fmt.Sprintf("`%s` on %s with %q", script, n.Name(), pattern), func() error {
			out, err := n.Exec(s.t.Context(), "sh", "-c", script)
			if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
				time.Sleep(time.Second) // each attempt starts a large binary
				return errors.Join(err, errors.New(out))
			}
			return nil
		})
	}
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
