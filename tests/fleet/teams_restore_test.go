package fleet_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// After a restore of the hub, nobody's push or undo takes another owner's apps back, unless the platform accepts that.
func TestRestoredHubKeepsOtherOwnersApps(t *testing.T) {
	tier.Full(t, time.Minute)
	h := newHub(t, porttest.Reserve(t).String())
	h.start()
	platform := newWorktree(h, "ann")
	simulate(h, "sim", 3)
	rollOut := func(w *worktree) (out string) {
		t.Helper()
		out = w.git("push", "hub", "main")
		h.atoll("fleet", "rollout", "show", "--wait", "--timeout", "2m", strings.TrimSpace(w.git("rev-parse", "HEAD")))
		h.atoll("fleet", "status", "--wait", "--timeout", "2m")
		return out
	}
	refused := func(w *worktree, want ...string) string {
		t.Helper()
		out, err := w.try("push", "hub", "main")
		if err == nil {
			t.Fatalf("the push was accepted:\n%s", out)
		}
		expectMatch(t, out, want...)
		return out
	}
	commit := func(v vendor, app, text string) {
		v.work.commit(text, map[string]string{
			app + "/app.yaml": "namespace: " + strings.TrimSuffix(v.name, "-dev") + "\n",
			app + "/map.yaml": fmt.Sprintf("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: {text: %s}\n", app, text),
		})
	}
	running := func() (bundles string) {
		out := h.atoll("fleet", "app", "show", "till") + h.atoll("fleet", "app", "show", "coupons")
		return strings.Join(regexp.MustCompile(`sim-\d+ +\w+ +\w+`).FindAllString(out, -1), "\n")
	}
	platform.commit("teams", map[string]string{"fleet.yaml": "fleet: 1\nteams: {pos: {namespaces: [pos]}, signs: {namespaces: [signs]}}\n"})
	rollOut(platform)
	pos, signs := newVendor(platform, h.url(), "pos"), newVendor(platform, h.url(), "signs")
	commit(pos, "till", "old")
	rollOut(pos.work)
	commit(signs, "board", "old")
	rollOut(signs.work)
	backup := filepath.Join(t.TempDir(), "hub.backup")
	h.atoll("hub", "backup", "--data-dir", h.dir, "--to", backup)
	commit(pos, "till", "new")
	commit(pos, "coupons", "new")
	rollOut(pos.work)
	newer := running()
	restore := func() {
		h.stop(syscall.SIGTERM)
		h.dir = filepath.Join(t.TempDir(), "hub")
		h.atoll("hub", "restore", "--from", backup, "--data-dir", h.dir)
		h.start()
		eventually(t, 2*time.Minute, "the sites' reports", func() error {
			if now := running(); now != newer {
				return fmt.Errorf("sites run\n%s\nwant\n%s", now, newer)
			}
			return nil
		})
	}

	restore()
	commit(signs, "board", "new")
	if out := refused(signs.work, "3 sites would lose later changes by other owners", "source unblock signs"); strings.Contains(out, "coupons") {
		t.Errorf("a team is shown another's app:\n%s", out)
	}
	platform.commit("notes", map[string]string{"README.md": "notes"})
	refused(platform, "3 sites would lose later changes of coupons and till")
	_, errs, _ := signs.try("", "fleet", "rollout", "undo", "--reason", "test", "r-000003-board")
	wantText(t, errs, "the hub was restored from a backup")
	_, errs, _ = signs.try("", "fleet", "source", "unblock", "signs")
	wantText(t, errs, "forbidden")
	wantText(t, rollOut(pos.work), "3 sites have what was released after the backup")
	rollOut(signs.work)
	if now := running(); now != newer {
		t.Errorf("sites run\n%s\nwant\n%s", now, newer)
	}

	// This time both teams have lost a release, so one of them has to go first.
	restore()
	refused(pos.work, "source unblock pos")
	h.atoll("fleet", "source", "unblock", "pos")
	refused(signs.work, "source unblock signs")
	rollOut(pos.work)
	rollOut(signs.work)
}
