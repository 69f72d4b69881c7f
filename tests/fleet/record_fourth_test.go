package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	releases "github.com/atollhq/atoll/tests/compat/released"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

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

// fillSite starts a hub and one server, and makes them store a record of each kind.
func fillSite(t *testing.T, binary string) *lab.Node {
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
	h.atoll("fleet", "hub", "add", "north")
	return n
}

// TestRecordFourthRelease keeps the formats that the fourth release added at a site.
func TestRecordFourthRelease(t *testing.T) {
	tier.Manual(t, "ATOLL_RECORD")
	n := fillSite(t, releases.V04.Binary(t))
	out := t.TempDir()
	recordDatastore(t, n, filepath.Join(out, "datastore"))
	minor, err := n.ReadFile("/var/lib/atoll/agent/etc/kubernetes.json")
	noError(t, err)
	noError(t, os.WriteFile(filepath.Join(out, "kubernetes.json"), minor, 0o600))
	packFixture(t, out, fourthFixtures+"/shop.tar.zst")
}
