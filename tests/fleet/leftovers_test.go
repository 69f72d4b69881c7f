package fleet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// A site that has left counts nowhere, and a chart that no release names is removed.
func TestHubLeftovers(t *testing.T) {
	tier.Soak(t, 2*time.Minute)
	archives := newShelf(t)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	simulate(h, "store", 3)
	w := newWorktree(h, "editor")
	chart := func(version string) (stored string) {
		url, checksum := archives.put(t, version+".zip", map[string]string{
			"menu/Chart.yaml":          "apiVersion: v2\nname: menu\nversion: " + version,
			"menu/templates/menu.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: menu}\n",
		})
		w.commit(version, map[string]string{
			"fleet.yaml":    "fleet: 1\n",
			"menu/app.yaml": fmt.Sprintf("engine: helm\narchive: {url: %q, checksum: %q, path: menu}\n", url, checksum),
		})
		return filepath.Join(h.dir, "archives", strings.TrimPrefix(checksum, "sha256:"))
	}
	released := chart("1.0.0")
	release := w.push()
	awaitActive(h, release, 3)
	t.Log(h.atoll("fleet", "status"))

	left := h.kubectl("get", "sites", "-o", "jsonpath={.items[0].metadata.name}")
	h.atoll("fleet", "site", "revoke", "--reason", "closed", "--keep-token", "--yes", left)
	eventually(t, time.Minute, "a rollout to two sites", func() error {
		if sites := h.kubectl("get", "rollout", release, "-o", "jsonpath={.status.totals.sites}"); sites != "2" {
			return fmt.Errorf("it counts %s", sites)
		}
		return nil
	})
	expectMatch(t, h.atoll("fleet", "status", "-o", "json"), `"targeted": ?2\b`)
	t.Log(h.atoll("fleet", "status"))

	planned := chart("2.0.0")
	out, _ := w.try("push", "-o", "plan", "hub", "main") // Git reports a plan as a refused push
	h.stop(syscall.SIGTERM)
	for _, dir := range []string{released, planned} {
		if err := os.Chtimes(dir, time.Time{}, time.Now().AddDate(0, 0, -8)); err != nil {
			t.Fatal(err, out)
		}
	}
	h.start()
	eventually(t, 4*time.Minute, "the removal of the chart that was only planned", func() error {
		if _, err := os.Stat(planned); err == nil {
			return os.ErrExist
		}
		return nil
	})
	if _, err := os.Stat(released); err != nil {
		t.Error(err)
	}
}
