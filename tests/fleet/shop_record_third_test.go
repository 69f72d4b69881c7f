package fleet_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const tillWithRules = `dependsOn: [db]
require: '!abroad'
health:
  - name: sales
    metrics:
      pods: app=till
      port: 8080
      ratio: {bad: 'till_sales_total{result="refused"}', total: till_sales_total, max: 50%}
      period: 1m
      minEvents: 5
      onBreach: observe
`

// TestRecordThirdRelease has the third release's binary write the formats that it added.
func TestRecordThirdRelease(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	saved, out := newHubBackups(t), t.TempDir()
	s := openShop(t, shopOptions{
		binary: releases.V03.Binary(t), oneNode: true, encrypt: "tpm", hubFlags: saved.flags(time.Hour, 1),
		beforeStart: func(n *lab.Node) {
			noError(t, n.WriteFile("/etc/atoll/config.yaml.d/host.yaml", []byte("host-update-command: /etc/update\n"), 0o600))
			noError(t, n.WriteFile("/etc/update", []byte("#!/lab/bin/sh\n"), 0o755))
			noError(t, n.WriteFile("/sbin/reboot", []byte(hostRebootScript), 0o755))
		},
	})
	n := s.nodes[0]
	s.hub.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	s.work.commit("Rules and a backup link", map[string]string{
		"apps/till/app.yaml":          tillWithRules,
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) + "  uplink: {meteredInterfaces: ['wwan*']}\n",
	})
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.hub.atoll("fleet", "ssh", shopName+"/"+n.Hostname(), "--reason", "a fixture", "--", "echo", "recorded-shell")
	job := manifestFile(t, fmt.Sprintf(correctionJob, s.hub.address, n.Hostname(), "9999", 0))
	s.hub.atoll("fleet", "run", "-f", job, "--site", shopName, "--name", "correction")
	s.hub.atoll("fleet", "host", "update", "--site", shopName, "--reason", "patches", "--allow-downtime", "--yes", "--wait")
	s.on(n, "backup", "now")
	s.hub.atoll("fleet", "site", "rekey", "--reason", "a fixture", "--yes", shopName)
	s.awaitShown(shopName, "Rekey: Done")
	s.hub.atoll("fleet", "hub", "add", "north")

	s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--skip-images", "--to", filepath.Join(out, "hub.backup"))
	recordDatastore(s.t, n, filepath.Join(out, "datastore"))
	keep := func(name string, data []byte, err error) {
		noError(t, err)
		noError(t, os.MkdirAll(filepath.Dir(filepath.Join(out, name)), 0o700))
		noError(t, os.WriteFile(filepath.Join(out, name), data, 0o600))
	}
	for name, script := range map[string]string{
		"node.vault/keys.json":        "cat /var/lib/atoll.vault/keys.json",
		"node.vault/owner.age":        "cat /var/lib/atoll.vault/owner.age",
		"node/agent/host-update.json": "cat /var/lib/atoll/agent/host-update.json",
		"host-update.json":            "atoll kubectl -n kube-system get configmap atoll-host-update -o jsonpath={.data.record}",
	} {
		text, err := n.Exec(t.Context(), "sh", "-c", script)
		keep(name, []byte(text), err)
	}
	inventories, err := filepath.Glob(filepath.Join(s.hub.dir, "backups", shopName, "*", "inventory-*"))
	if err != nil || len(inventories) == 0 {
		t.Fatalf("no inventory of a backup: %v", err)
	}
	for name, path := range map[string]string{
		"owner.key": s.lab.OwnerKey(), "hub-backups/state.json": filepath.Join(saved.dir, "state.json"), "inventory": inventories[0],
	} {
		data, err := os.ReadFile(path)
		keep(name, data, err)
	}
	archive := "../compat/testdata/" + string(releases.V03) + "/shop.tar.zst"
	pack := exec.CommandContext(t.Context(), "tar", "c", "--numeric-owner", "--sort=name", "-I", "zstd -19", "-f", archive, "-C", out, ".")
	if text, err := pack.CombinedOutput(); err != nil {
		t.Errorf("pack the fixtures: %v\n%s", err, text)
	}
}
