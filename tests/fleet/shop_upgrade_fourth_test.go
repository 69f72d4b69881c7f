package fleet_test

import (
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const certifiedScales = `apiVersion: v1
kind: Service
metadata: {name: scales, annotations: {atoll.dev/tls-secret: scales-tls}}
spec: {clusterIP: None}
`

// The hub and a selling shop of 0.4 follow docs/production/upgrade-notes.md, including the way back.
func TestShopUpgradesFromTheFourthRelease(t *testing.T) {
	tier.Soak(t, 15*time.Minute, tier.FourthRelease)
	binaries := t.TempDir()
	options := shopOptions{binary: releases.FourthBinary(t), plainDisks: true, hubFlags: []string{"--binaries=" + binaries}}
	old, today := offeredBinary(t, options.binary), offeredBinary(t, binary(t))
	old.putInto(t, binaries)
	today.putInto(t, binaries)
	s := openShop(t, options)
	s.openOffice(options)
	backupBegan := time.Now()
	s.inOffice("echo receipt-0001 >/data/receipt && sync -f /data")
	s.on(s.nodes[0], "backup", "now")
	backupEnded := time.Now().Add(time.Second) // backups are chosen by whole seconds
	password, before := s.officePassword(), s.workloads()
	settings := s.settingsFile(options) + officeSettings

	s.withoutRefusal("the upgrade of the hub", func() {
		s.hub.stop(syscall.SIGTERM)
		s.hub.binary = binary(t)
		s.hub.start()
		s.work.commit("A certificate for the scales", map[string]string{
			"apps/scales/app.yaml":        "namespace: default\n",
			"apps/scales/service.yaml":    certifiedScales,
			"apps/settings/settings.yaml": settings + "  certificates: {issuer: hub}\n",
		})
		s.release = s.work.push()
		for _, app := range []string{"scales", "settings"} {
			s.hubSays("needs an upgrade", "fleet", "why", shopName, "--app", app)
		}
	})

	s.releaseVersion("the upgrade of the shop", today)
	s.awaitOutput(s.nodes[:1], "atoll kubectl get secret scales-tls", "kubernetes.io/tls")
	after := s.workloads()
	if after != before {
		t.Errorf("after the upgrade the shop has\n%s\nand before it had\n%s", after, before)
	}

	s.replaceTills() // 0.4 will have to manage pods that today's shims started
	s.work.commit("Use only what 0.4 has", map[string]string{
		"apps/scales/service.yaml":    configMap("scales", "no certificate"),
		"apps/settings/settings.yaml": settings,
	})
	s.release = s.work.push()
	s.hubSays("it runs "+s.release, "fleet", "why", shopName, "--app", "settings")
	s.releaseVersion("the return to 0.4", old)
	s.replaceTills()
	s.releaseVersion("the second upgrade", today)
	s.wantAllSales()

	s.restoreOnOneServer(backupEnded)
	if len(s.lostSales()) == 0 {
		t.Error("all sales are there, so the restore has not used the backup of 0.4")
	}
	s.wantSalesUntil(backupBegan)
	expectMatch(t, s.inOffice("cat /data/receipt"), "receipt-0001")
	if s.officePassword() != password {
		t.Error("the office has another generated password after the restore")
	}
}

// releaseVersion moves the shop to another binary with a push, and allows no refused sale meanwhile.
func (s *shop) releaseVersion(what string, version offered) {
	s.t.Helper()
	s.withoutRefusal(what, func() {
		s.pushMinor(version, "1.37", "24h")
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
