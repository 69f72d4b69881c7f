package recovery_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func (w *world) disks(site, mode string) {
	w.set(site, func(s *api.SiteStatus) { s.Nodes = []api.SiteNode{{Name: "n1", Role: "server", Encryption: mode}} })
}

func (w *world) wantEncryptedData(site, want string) {
	w.t.Helper()
	w.later()
	var got string
	w.set(site, func(s *api.SiteStatus) { got = strings.Join(s.EncryptedData, ",") })
	if got != want {
		w.t.Errorf("%s has the encrypted data of %q, want %q", site, got, want)
	}
}

func TestARestoreWarnsOfPlainDisksBeforeItTakesTheKey(t *testing.T) {
	w := newWorld(t)
	w.disks("a", "peers") // which is all that an older site reports
	w.lose("a")
	if old := w.begin(restore).OldSettings; fmt.Sprint(old.Flags, old.Unclear) != "map[disk-encryption:peers] [disk-recipient]" {
		t.Errorf("the install command gets %+v", old)
	}
	w.enrol("a", "a2")
	if r := w.later(); r.Phase != hubapi.WaitingForNodes {
		t.Errorf("before the blank nodes have reported their disks: %s", r.Phase)
	}
	w.set("a", func(s *api.SiteStatus) { s.Nodes = nil })
	if r := w.later(); r.Phase != hubapi.WaitingForNodes {
		t.Errorf("before a node has registered: %s", r.Phase)
	}
	w.disks("a", "")
	if r := w.later(); r.Phase != hubapi.WaitingForKey || !strings.Contains(fmt.Sprint(r.Warnings), "plain disks at a (n1)") {
		t.Errorf("%s, %q", r.Phase, r.Warnings)
	}
	w.wantEncryptedData("a", "")
	w.giveKey()
	w.done("a")
	w.done("a")
	w.wantEncryptedData("a", "a")

	w.lose("a")
	if r := w.begin(restore); !r.Encrypted || !r.OldSettings.Encrypts() {
		t.Errorf("the next restore has forgotten the encryption: %+v", r)
	}
}

func TestAFailoverWarnsOfPlainDisks(t *testing.T) {
	w := newWorld(t)
	dry := toB
	dry.DryRun = true
	for _, tc := range []struct {
		guest, host string
		warnings    int
	}{{"", "", 0}, {"tpm", "peers", 0}, {"tpm", "", 1}} {
		w.disks("a", tc.guest)
		w.disks("b", tc.host)
		if r := w.begin(dry); len(r.Warnings) != tc.warnings {
			t.Errorf("%+v: %q", tc, r.Warnings)
		}
	}
	w.failOver()
	w.wantEncryptedData("b", "a")
	w.enrol("a", w.keys["a"])
	w.begin(failback)
	w.giveKey()
	w.done("b")
	w.done("a")
	w.done("a")
	w.wantEncryptedData("b", "a")
	w.done("b")
	w.wantEncryptedData("b", "")
}
