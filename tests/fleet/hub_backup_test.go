package fleet_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// Replicas make one backup for each interval, also across the leader's death, and say what it lacks. A full disk is an
// alert and a metric, and costs no earlier backup.
func TestHubBackupsOfReplicas(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	const interval = 15 * time.Second
	saved := newHubBackups(t)
	noError(t, unix.Mount("tmpfs", saved.dir, "tmpfs", 0, "size=8m"))
	t.Cleanup(func() { noError(t, unix.Unmount(saved.dir, unix.MNT_DETACH)) })
	first, second := twoHubs(t, fleetDatabase(t))
	expectMatch(t, first.atoll("fleet", "status"), "hub backups: none are scheduled")
	hook := newWebhook(t, nil)
	first.kubectl("create", "-f", receiverFile(t, "hook", "{webhook: {url: '"+hook.url+"'}}"))
	for _, h := range []*hubProcess{second, first} { // second leads afterwards
		h.stop(syscall.SIGTERM)
		h.flags = append(h.flags, saved.flags(interval, 100)...)
		h.start()
	}
	first.awaitHubBackup(time.Now(), false)
	second.stop(syscall.SIGKILL)
	first.awaitHubBackup(time.Now(), false)
	status, times := first.atoll("fleet", "status"), saved.times(t)
	t.Log(status, "\n", times)
	expectMatch(t, status, "not included: the PostgreSQL database .* and the sites' backups")
	for i := 1; i < len(times); i++ {
		if gap := times[i].Sub(times[i-1]); gap < interval || gap >= 2*interval {
			t.Errorf("%s between two backups", gap)
		}
	}

	filler := filepath.Join(saved.dir, "filler")
	if os.WriteFile(filler, make([]byte, 9<<20), 0o600) == nil {
		t.Fatal("the disk is not full")
	}
	hook.await("firing", "BackupOverdue", "no space left on device")
	t.Log(first.atoll("fleet", "status"))
	if metrics := first.kubectl("get", "--raw", "/metrics"); !mentions(metrics, "atoll_hub_backup_failing 1", "atoll_hub_backup_overdue 1") {
		t.Error("the metrics do not show the failure")
	}
	_, printed, err := first.try("hub", "restore", "--from", saved.dir, "--identity", saved.key, "--data-dir", filepath.Join(t.TempDir(), "hub"))
	if t.Log(printed); err != nil || !strings.Contains(printed, "are in the database") {
		t.Errorf("a restore from the full disk: %v", err)
	}
	noError(t, os.Remove(filler))
	hook.await("resolved", "BackupOverdue", "the hub's own backup")
}
