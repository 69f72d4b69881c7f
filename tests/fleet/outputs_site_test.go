package fleet_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const siteOutputs = fourthFixtures + "/site-outputs.json"

// siteCommands list and show what takes a real node. Those of the fleet and the hub run at the hub.
var siteCommands = []string{
	"backup list", "certificate check", "config view", "datastore member list --endpoint unix:/run/atoll/kine.sock",
	"device list", "member list", "snapshot list", "status", "token list", "volume list",

	"fleet app list", "fleet release list", "fleet rollout list", // without teams, these have no column TEAM
	"fleet availability", "fleet host list", "fleet host show UPDATE", "fleet host updates", "fleet hub list",
	"fleet recording list", "fleet site backups check store-1", "fleet site backups list store-1",
	"fleet site history store-1", "fleet site list", "fleet site show store-1", "hub rekey status",
}

const unpluggedFridge = `apiVersion: atoll.dev/v1
kind: DeviceModel
metadata: {name: fridge}
spec: {properties: [{name: temperature, modbus: {holding: 20, type: int16}}]}
---
apiVersion: atoll.dev/v1
kind: Device
metadata: {name: fridge-1}
spec: {model: fridge, modbus: {address: "%s:502", unit: 1}}
`

// fillSite starts a hub and one server, and gives each of siteCommands something to show.
func fillSite(t *testing.T, binary string) (*lab.Node, commandRunner) {
	t.Helper()
	l := lab.New(t, lab.Options{Binary: binary, Nodes: 1, Servers: 1, RestartAfter: time.Second})
	h, n := hubInLab(t, l), l.Site(1).Node(1)
	h.binary = binary
	h.start()
	token := h.atoll("fleet", "token", "create", "--site", shopName, "--servers", "0")
	noError(t, n.Configure(func(c *lab.Config) {
		c.Args = append(c.Args, "--hub", h.url(), "--hub-token", token,
			"--hub-allow", "shell,reboot", "--host-update-command", "/etc/update")
	}))
	noError(t, n.WriteFile("/etc/update", []byte("#!/lab/bin/sh\n"), 0o755))
	_, recipient := keyFile(t)
	w := newWorktree(h, "ann")
	w.commit("Storage", map[string]string{
		"fleet.yaml": "fleet: 1\n", "base/app.yaml": "", "base/class.yaml": tiedClass,
		"base/settings.yaml": fmt.Sprintf(siteSettingsWith, "backups: {recipients: ["+recipient+"]}"),
	})
	release := w.push()
	h.atoll("fleet", "user", "grant", "system:admin", "--sessions", "shell", "--role", "admin")
	s := &tiedSite{t: t, site: l.Site(1), admin: n}
	s.boot(t.Context(), n)
	awaitActive(h, release, 1)
	s.start("ledger", "")
	s.apply(fmt.Sprintf(unpluggedFridge, n.Address()))
	awaitOnNode(t, n, "", "atoll", "backup", "now")
	s.atoll("snapshot", "save", "--name", "fixture")
	s.atoll("token", "create")
	h.atoll("fleet", "ssh", shopName+"/"+n.Hostname(), "--reason", "a fixture", "--", "echo", "recorded-shell")
	h.atoll("fleet", "host", "update", "--site", shopName, "--reason", "patches", "--allow-downtime", "--yes")
	h.awaitOutput("Done", "fleet", "host", "updates")
	update := h.atoll("fleet", "host", "updates", "-o", "name")
	h.atoll("fleet", "hub", "add", "north")
	return n, func(args ...string) (string, int) {
		if i := slices.Index(args, "UPDATE"); i >= 0 {
			args[i] = update
		}
		if args[0] == "fleet" || args[0] == "hub" {
			return h.exitOf(args...)
		}
		out, err := onNode(t, n, append([]string{"atoll"}, args...)...)
		if exit, ok := errors.AsType[*lab.ExitError](err); ok {
			return out, exit.Code
		}
		noError(t, err)
		return out, 0
	}
}

// TestRecordFourthRelease keeps what a site of the fourth release prints, and the formats that this release added.
func TestRecordFourthRelease(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	n, run := fillSite(t, releases.FourthBinary(t))
	run.record(t, siteOutputs, siteCommands)

	out := t.TempDir()
	recordDatastore(t, n, filepath.Join(out, "datastore"))
	minor, err := n.ReadFile("/var/lib/atoll/agent/etc/kubernetes.json")
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(out, "kubernetes.json"), minor, 0o600))
	packFixture(t, out, fourthFixtures+"/shop.tar.zst")
}

func TestSiteOutputsOfTheFourthRelease(t *testing.T) {
	tier.Full(t, 2*time.Minute)
	_, run := fillSite(t, binary(t))
	run.wantAsRecorded(t, siteOutputs, siteCommands)
	run.wantAsRecorded(t, fifthSiteOutputs, siteCommands)
}
