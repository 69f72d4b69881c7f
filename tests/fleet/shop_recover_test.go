package fleet_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// Two servers are lost for good, in each of the ways that matter for the survivor's data.
func TestShopRecovers(t *testing.T) {
	tier.Soak(t, 12*time.Minute)
	s := openShop(t, shopOptions{})
	for _, scenario := range []struct {
		name string
		run  func()
	}{
		{"current", s.recoverCurrentSurvivor}, {"stale", s.recoverStaleSurvivor}, {"shell", s.recoverInAShell}, {"behind", s.recoverCopyBehind},
	} {
		if !t.Run(scenario.name, func(part *testing.T) { s.t = part; scenario.run() }) {
			break
		}
	}
	s.t = t
}

// recoverCurrentSurvivor loses the database's node and another at once. No acknowledged sale may be missing.
func (s *shop) recoverCurrentSurvivor() {
	survivor, admin := s.others(s.databaseNode(s.nodes[0]))[0], s.rescuer("recover")
	s.backUpNow(survivor)
	s.kill(s.others(survivor)...)
	lost := time.Now()
	said := s.siteRecover(admin, "--yes")
	s.wantText(said, "the hub knows of no newer backup", shopName+" trades")
	if until := s.announcedTime(said, `in touch with a quorum until at least`); until.After(lost) || lost.Sub(until) > 15*time.Second {
		s.t.Errorf("the quorum ended at %s, and the command says %s", lost.UTC(), until)
	}
	s.awaitSelling()
	s.wantAllSales()
	s.wantText(s.statusOf(survivor), "the site was recovered from quorum loss at")
	s.regrow(survivor)
}

// recoverStaleSurvivor recovers on a server that was off during the last backup, and takes that backup.
func (s *shop) recoverStaleSurvivor() {
	survivor, backup, taken := s.leaveStaleSurvivor()
	admin := s.rescuer("recover")
	out, errs, err := admin.try("", "fleet", "site", "recover", shopName, "--reason", "two servers burnt", "--yes")
	if err == nil {
		s.t.Fatalf("the command has chosen by itself:\n%s", out)
	}
	s.wantText(out+errs, "is newer than the survivor's copy", "add --use backup")
	recovering := time.Now()
	s.wantText(s.siteRecover(admin, "--yes", "--use", "backup"), "Restored: backup ", shopName+" trades")
	s.awaitSelling()
	if lost := s.lostSales(); len(lost) > 0 && lost[len(lost)-1].ended.After(recovering) {
		s.t.Errorf("a sale of %s went to the copy that the backup has replaced", lost[len(lost)-1].ended.UTC())
	}
	s.logf("%d sales after backup %s are lost, as announced", s.wantSalesUntil(taken), backup)
	s.regrow(survivor)
}

// recoverInAShell recovers a stale survivor without a choice. The shop trades on the copy until a person chooses.
func (s *shop) recoverInAShell() {
	survivor, _, taken := s.leaveStaleSurvivor()
	admin := s.rescuer("shell")
	giveShell(s.t, survivor)
	admin.awaitShell(s.t, shopName, survivor)
	_, said, _ := admin.runOn(shopName+"/"+survivor.Hostname(), "", "atoll member recover --last-survivor --yes --restart")
	until := s.announcedTime(said, `in touch with a quorum until at least`)
	s.awaitSelling()
	if lost := s.lostSales(); len(lost) == 0 || lost[0].ended.Before(until) {
		s.t.Fatalf("the loss was announced from %s on, and is %v", until, lost[:min(len(lost), 1)])
	}
	const open = "which is newer than the survivor's copy; backups are paused until you choose"
	eventually(s.t, 2*time.Minute, "the open choice at the hub", func() error {
		site, err := s.atHub()
		if problem := site.Status.StorageProblem(); !strings.Contains(problem, open) {
			return errors.Join(fmt.Errorf("the storage problem is %q", problem), err)
		}
		return nil
	})
	s.wantText(s.statusOf(survivor), open, "atoll backup choose")
	if out, err := survivor.Exec(s.t.Context(), "atoll", "backup", "now"); err == nil {
		s.t.Fatalf("the stale copy was backed up: %s", out)
	}
	s.wantText(s.siteRecover(admin, "--yes", "--use", "backup"), "discards what the site has written", "Restored: backup ")
	s.awaitSelling()
	s.wantSalesUntil(taken)
	s.backUpNow(survivor)
	s.regrow(survivor)
}

// recoverCopyBehind keeps the survivor in the quorum while its copy of the volume falls behind, and goes on with it.
func (s *shop) recoverCopyBehind() {
	survivor, admin := s.others(s.databaseNode(s.nodes[0]))[0], s.rescuer("recover")
	pids, err := survivor.Processes()
	noError(s.t, err)
	firewall := fromOutside{t: s.t, pid: pids[0]}
	time.Sleep(6 * time.Second) // one observation of the current copy
	firewall.nft("add table inet behind; add chain inet behind input { type filter hook input priority 0; }; add rule inet behind input tcp dport 10269 drop")
	eventually(s.t, time.Minute, "the copy being dropped", func() error {
		if list, err := survivor.Exec(s.t.Context(), "atoll", "volume", "list"); !strings.Contains(list, survivor.Hostname()+" unreachable") {
			return errors.Join(errors.New(list), err)
		}
		return nil
	})
	s.awaitSelling()
	time.Sleep(6 * time.Second)
	s.backUpNow(survivor)
	s.kill(s.others(survivor)...)
	firewall.nft("delete table inet behind")
	said := s.siteRecover(admin, "--yes", "--use", "copy")
	s.wantText(said, "is newer than the survivor's copy", "Not restored, as chosen")
	s.awaitSelling()
	if s.wantSalesUntil(s.announcedTime(said, `shop/data-db-0 fell behind earlier: writes after`)) == 0 {
		s.t.Error("the copy was not behind")
	}
}

// leaveStaleSurvivor leaves a running server that has missed some sales and their backup, and no other.
func (s *shop) leaveStaleSurvivor() (survivor *lab.Node, backup string, taken time.Time) {
	survivor = s.others(s.databaseNode(s.nodes[0]))[0]
	s.kill(survivor)
	s.awaitSelling()
	taken = time.Now()
	backup = s.backUpNow(s.others(survivor)[0])
	s.kill(s.others(survivor)...)
	s.start(survivor)
	return survivor, backup, taken
}

func (s *shop) backUpNow(on *lab.Node) (name string) {
	s.t.Helper()
	eventually(s.t, 3*time.Minute, "a backup", func() error {
		out, err := on.Exec(s.t.Context(), "atoll", "backup", "now")
		name = regexp.MustCompile(`\d+-\d{8}T\d{6}Z`).FindString(out)
		return err
	})
	return name
}

// regrow replaces the lost servers.
func (s *shop) regrow(survivor *lab.Node) {
	s.replace(s.others(survivor)...)
	s.awaitWhole()
	s.awaitSelling()
}

// rescuer returns a new administrator with one right for sessions.
func (s *shop) rescuer(right string) *person {
	name := fmt.Sprintf("rescuer-%d", time.Now().UnixMilli())
	admin := newPerson(s.hub, relay(s.hub.t, s.hub), name, "admin", "")
	s.hub.atoll("fleet", "user", "grant", name, "--role", "admin", "--sessions", right)
	return admin
}

// siteRecover runs the command to its end, and returns what it has printed.
func (s *shop) siteRecover(admin *person, flags ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 6*time.Minute)
	defer cancel()
	began := time.Now()
	out, err := admin.command(ctx, append([]string{"fleet", "site", "recover", shopName, "--reason", "two servers burnt"}, flags...)...).CombinedOutput()
	s.logf("site recover %s took %s:\n%s", strings.Join(flags, " "), time.Since(began).Round(time.Second), out)
	noError(s.t, err)
	return string(out)
}

// announcedTime returns the time that follows some words.
func (s *shop) announcedTime(text, words string) time.Time {
	s.t.Helper()
	match := regexp.MustCompile(words + ` (\S+Z)`).FindStringSubmatch(text)
	if match == nil {
		s.t.Fatalf("no time follows %q in:\n%s", words, text)
	}
	at, err := time.Parse(time.RFC3339, match[1])
	noError(s.t, err)
	return at
}

func (s *shop) statusOf(n *lab.Node) string {
	out, err := n.Exec(s.t.Context(), "sh", "-c", "atoll status; true")
	noError(s.t, err)
	s.logf("atoll status on %s:\n%s", n.Hostname(), out)
	return out
}

func (s *shop) wantText(text string, wanted ...string) {
	s.t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			s.t.Errorf("%q is missing from:\n%s", want, text)
		}
	}
}
