package fleet_test

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// hubBackups is the directory of a hub's scheduled backups.
type hubBackups struct{ dir, key, recipient string }

func newHubBackups(t *testing.T) hubBackups {
	b := hubBackups{dir: t.TempDir()}
	b.key, b.recipient = keyFile(t)
	return b
}

func (b hubBackups) flags(interval time.Duration, keep int) []string {
	return []string{"--hub-backup", b.dir, "--hub-backup-recipient", b.recipient, "--hub-backup-interval", interval.String(), "--hub-backup-keep", fmt.Sprint(keep)}
}

// times returns those of the backups, oldest first.
func (b hubBackups) times(t *testing.T) (times []time.Time) {
	files, err := filepath.Glob(filepath.Join(b.dir, "hub", "*"))
	noError(t, err)
	for _, file := range files {
		at, err := time.Parse(backup.TimeInName+".backup", filepath.Base(file))
		noError(t, err)
		times = append(times, at)
	}
	return times
}

// awaitHubBackup waits for a whole backup that began after a time.
func (h *hubProcess) awaitHubBackup(after time.Time, withSites bool) {
	h.t.Helper()
	eventually(h.t, 2*time.Minute, "a scheduled backup of the hub", func() error {
		var st struct {
			Backup struct{ Last, SiteBackups time.Time }
		}
		out, err := h.ask("fleet", "status", "-o", "json")
		if err == nil {
			err = json.Unmarshal([]byte(out), &st)
		}
		if err == nil && (!st.Backup.Last.After(after) || (withSites && !st.Backup.SiteBackups.After(after))) {
			err = errors.New(out)
		}
		return err
	})
}

// The hub finds and heals a damaged backup of the shop. Then the hub and the shop are both lost, and come back from the
// hub's scheduled backup.
func TestShopAndHubAreLost(t *testing.T) {
	tier.Soak(t, 5*time.Minute)
	saved := newHubBackups(t)
	s := openShop(t, shopOptions{plainDisks: true, oneNode: true, hubFlags: saved.flags(20*time.Second, 2)})
	first := saved.times(t)[0]
	s.loseAnObjectOfTheBackup()
	s.loseHubAndShop(saved)
	if times := saved.times(t); len(times) > 3 || !times[0].After(first) { // three just before a pruning
		t.Errorf("the backups are of %v, and one was of %v", times, first)
	}
	s.wantAllSales()
}

func (s *shop) checkBackup() (printed string, exitCode int) {
	out, errs, err := s.hub.try("fleet", "site", "backups", "check")
	s.logf("%s%s", out, errs)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return out, exit.ExitCode()
	}
	noError(s.t, err)
	return out, 0
}

// firstPackOfNewestBackup returns the path of a pack of the database's volume.
func (s *shop) firstPackOfNewestBackup() string {
	var checks []struct{ Backup string }
	noError(s.t, json.Unmarshal([]byte(s.hub.atoll("fleet", "site", "backups", "check", shopName, "-o", "json")), &checks))
	repository, name, _ := strings.Cut(checks[0].Backup, "/")
	dir := filepath.Join(s.hub.dir, "backups", shopName, repository)
	file, err := os.Open(filepath.Join(dir, "inventory-"+name))
	noError(s.t, err)
	defer func() { _ = file.Close() }()
	z, err := gzip.NewReader(file)
	noError(s.t, err)
	text, err := io.ReadAll(z)
	noError(s.t, err)
	return filepath.Join(dir, strings.Fields(strings.Split(string(text), "\n")[2])[0])
}

func (s *shop) loseAnObjectOfTheBackup() {
	t := s.t
	s.on(s.nodes[0], "backup", "now")
	s.awaitShown(shopName, `shop/data-db-0 +healthy .* ago`)
	if out, code := s.checkBackup(); code != 0 || !strings.Contains(out, " complete ") {
		t.Errorf("an untouched backup: exit code %d", code)
	}
	pack := s.firstPackOfNewestBackup()
	noError(t, os.Remove(pack))
	cause := filepath.Base(pack) + " is missing"
	if out, code := s.checkBackup(); code != 3 || !strings.Contains(out, cause) {
		t.Errorf("a damaged backup: exit code %d", code)
	}
	shown := s.hub.atoll("fleet", "site", "show", shopName)
	s.logf("%s\n%s", shown, s.hub.atoll("fleet", "site", "list"))
	expectMatch(t, shown, "Problem: backups: the newest backup at the hub is damaged: "+cause)
	fired := s.hook.await("firing", "BackupOverdue", "damaged: "+cause)
	if resolved := s.hook.await("resolved", "BackupOverdue", shopName); resolved.Data.ID != fired.Data.ID {
		t.Errorf("alert %s is resolved as %s", fired.Data.ID, resolved.Data.ID)
	}
	if _, code := s.checkBackup(); code != 0 {
		t.Errorf("a healed backup: exit code %d", code)
	}
	s.logf("%s", s.on(s.nodes[0], "backup", "verify"))
}

func (s *shop) loseHubAndShop(saved hubBackups) {
	t, backedUp := s.t, time.Now()
	s.on(s.nodes[0], "backup", "now")
	s.hub.awaitHubBackup(time.Now(), true)
	status := s.hub.atoll("fleet", "status")
	s.logf("%s", status)
	expectMatch(t, status, `hub backups: every 20s, [23] kept, the last \d+s ago`)

	s.kill(s.nodes...)
	s.hub.stop(syscall.SIGKILL)
	for _, n := range s.nodes {
		noError(t, n.Blank(t.Context()))
	}
	noError(t, os.RemoveAll(s.hub.dir))
	if _, printed, err := s.hub.try("hub", "restore", "--from", saved.dir, "--data-dir", s.hub.dir); err == nil || !strings.Contains(printed, "encrypted") {
		t.Errorf("a restore without the key: %v: %s", err, printed)
	}
	_, printed, err := s.hub.try("hub", "restore", "--from", saved.dir, "--data-dir", s.hub.dir, "--identity", saved.key)
	s.logf("%s", printed)
	noError(t, err)
	expectMatch(t, printed, `The backups of 1 site \(.*\) are restored`)
	restarted := time.Now()
	s.hub.start()
	if out, code := s.checkBackup(); code != 0 || !strings.Contains(out, " complete ") {
		t.Errorf("the restored backup: exit code %d", code)
	}

	// The command ends with its timeout, and is run again below.
	_, printed, _ = s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s", "--servers", fmt.Sprint(len(s.nodes)))
	s.installAsPrinted(printed, s.nodes...)
	expectMatch(t, s.recover("restore", shopName), `The site can trade`)
	s.awaitSelling()
	s.logf("of %d sales, the restore lost %d after the backup", len(s.sales.since(time.Time{}))-len(s.sales.refused(time.Time{})), s.wantSalesUntil(backedUp))
	s.awaitHubVerdict(wire.CanTrade, "", "")
	s.hub.awaitHubBackup(restarted, true)
}
