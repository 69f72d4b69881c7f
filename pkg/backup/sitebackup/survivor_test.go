package sitebackup_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/contract/volume/api"
)

const waitsForChoice = "which is newer than the survivor's copy; backups are paused until you choose"

func (s *site) reopen(_ context.Context, id string) error {
	defer s.lock()()
	s.find(id).State = api.Healthy
	return nil
}

// recover restarts the site with the mark of a recovery.
func (s *site) recover(r survivor.Recovery, wait time.Duration, edit func()) {
	s.change(time.Minute, func() { s.leader = "" })
	r.At = time.Now()
	must(s.T, survivor.Write(s.mark+"-recovered", r))
	s.change(wait, func() { edit(); s.leader = "n1" })
}

// fallBehind makes a backup that the survivor has missed. turnBack gives the volume the survivor's content.
func (s *site) fallBehind(v *volume) (contact survivor.Contact, better []byte, turnBack func()) {
	contact, stale := survivor.Contact{Node: "n1", Quorum: time.Now()}, bytes.Clone(v.data)
	s.change(time.Minute, func() { v.data[0]++; better = bytes.Clone(v.data) })
	must(s.T, s.servers["n1"].BackUpNow(s.Context()))
	return contact, better, func() { v.data = stale }
}

func (s *site) choose(use survivor.Choice) error {
	_, err := s.do(command.Request{Operation: command.Choose, Use: use})
	time.Sleep(time.Minute)
	return err
}

func (s *site) recovery() survivor.Recovery {
	r, err := s.servers["n2"].Recovery(s.Context())
	must(s.T, err)
	return *r
}

func (s *site) expectRecoveryProblem(want string) {
	s.Helper()
	status, err := s.servers["n2"].Status(s.Context())
	must(s.T, err)
	shown, reported := fmt.Sprint(s.servers["n2"].RecoveryProblems()), command.ErrorOf(status.Problem)
	if !strings.Contains(shown, want) || (want != "[]" && !strings.Contains(fmt.Sprint(reported), want)) || (want == "[]" && reported != nil) {
		s.Errorf("status shows %s and the hub is told %v, want %q", shown, reported, want)
	}
}

func (s *site) hasBackup(name string) bool {
	return slices.ContainsFunc(s.backups(), func(b command.Backup) bool { return b.Name == name })
}

func TestACurrentSurvivorGoesOnBackingUp(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		s.recover(survivor.Recovery{Contact: survivor.Contact{Node: "n1", Quorum: time.Now()}}, time.Minute, func() {})
		s.expectRecoveryProblem("[]")
		must(s.T, s.servers["n2"].BackUpNow(s.Context()))
		if err := s.choose(survivor.UseBackup); err == nil || !strings.Contains(err.Error(), "no backup waits") {
			s.Errorf("a choice: %v", err)
		}
		if notes := fmt.Sprint(s.servers["n2"].RecoveryNotes()); !strings.Contains(notes, "n1 was in touch with a quorum until at least") {
			s.Errorf("the notes are %s", notes)
		}
	})
}

func TestAStaleCopyDisplacesNoBackup(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		contact, better, turnBack := s.fallBehind(ledger)
		before := s.backups()
		s.recover(survivor.Recovery{Contact: contact}, time.Hour, func() { turnBack(); s.offline = true })
		s.expectRecoveryProblem("the share is not mounted")
		s.change(7*time.Hour, func() { s.offline, s.leader = false, "n2" })
		s.expectRecoveryProblem("backup " + before[0].Name + " has volume shop/ledger")
		if err := s.servers["n1"].BackUpNow(s.Context()); err == nil || !strings.Contains(err.Error(), waitsForChoice) {
			s.Errorf("a backup on request: %v", err)
		}
		// A second recovery has a current survivor, whose copy is still the stale one.
		s.recover(survivor.Recovery{Contact: survivor.Contact{Quorum: time.Now()}}, 2*time.Hour, func() {})
		s.expectRecoveryProblem(waitsForChoice)
		if now := s.backups(); len(now) != len(before) || now[0].Name != before[0].Name || s.recovery().Withholds("shop/ledger") {
			s.Fatalf("the backups are %v, and the recovery %+v", now, s.recovery())
		}
		must(s.T, s.choose(survivor.UseBackup))
		s.expectContent(ledger.ID, better)
		s.expectRecoveryProblem("[]")
		must(s.T, s.servers["n1"].BackUpNow(s.Context()))
		if r := s.recovery(); s.backups()[0].Name == before[0].Name || r.Withholds("shop/ledger") || !s.servers["n1"].Settled(s.Context(), r) {
			s.Errorf("the site does not go on: %+v", r)
		}
	})
}

func TestABackupThatWasTurnedDownIsKeptForAWeek(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		contact, _, turnBack := s.fallBehind(ledger)
		name := s.backups()[0].Name
		s.recover(survivor.Recovery{Contact: contact}, time.Minute, turnBack)
		stale := bytes.Clone(ledger.data)
		must(s.T, s.choose(survivor.UseCopy))
		s.expectRecoveryProblem("[]")
		for range 60 {
			must(s.T, s.servers["n1"].BackUpNow(s.Context()))
		}
		if s.expectContent(ledger.ID, stale); !s.hasBackup(name) {
			s.Errorf("backup %s has expired", name)
		}
		s.change(time.Minute, func() { s.leader = "" })
		r := s.recovery()
		s.change(time.Minute, func() { // a week of polling would take long
			r.At = r.At.Add(-8 * 24 * time.Hour)
			s.kv["recovery"], _ = survivor.Format.Marshal(r)
			s.leader = "n1"
		})
		if must(s.T, s.servers["n1"].BackUpNow(s.Context())); s.hasBackup(name) {
			s.Errorf("backup %s never expires", name)
		}
	})
}

func TestOnlyTheVolumeThatWasBehindIsRestored(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		var stock *volume
		s.change(0, func() { stock = s.add("stock", "n1") })
		contact, better, turnBack := s.fallBehind(ledger)
		contact = survivor.Contact{Quorum: time.Now(), Behind: []survivor.Behind{{Volume: ledger.ID, Claim: "shop/ledger", Until: contact.Quorum}}}
		r := survivor.Recovery{Contact: contact, Use: survivor.UseBackup, Reopen: true}
		s.recover(r, time.Minute, func() { turnBack(); ledger.State, s.offline = api.Unavailable, true; stock.data[0]++ })
		if r := s.recovery(); !r.Withholds("shop/ledger") || s.servers["n1"].Settled(s.Context(), r) {
			s.Errorf("pods may write to a copy that is about to be replaced: %+v", r)
		}
		latest := bytes.Clone(stock.data)
		s.change(time.Minute, func() { s.offline = false })
		s.expectContent(ledger.ID, better)
		s.expectContent(stock.ID, latest)
	})
}

func TestAClaimThatTheSurvivorNeverHadIsRestored(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		contact, better, _ := s.fallBehind(ledger)
		s.recover(survivor.Recovery{Contact: contact, Use: survivor.UseBackup}, time.Minute, func() { s.volumes = nil })
		s.expectContent(ledger.ID, better)
	})
}

func TestACopyThatIsBehindOpensOnlyWithConsent(t *testing.T) {
	for _, consent := range []bool{false, true} {
		scenario(t, func(s *site, ledger *volume) {
			contact := survivor.Contact{Quorum: time.Now(), Behind: []survivor.Behind{{Volume: ledger.ID, Claim: "shop/ledger", Until: time.Now()}}}
			state := func() api.State { defer s.lock()(); return ledger.State }
			s.recover(survivor.Recovery{Contact: contact, Reopen: consent}, time.Minute, func() { ledger.State = api.Unavailable })
			if opened := state() == api.Healthy; opened != consent {
				s.Errorf("with consent %v, the volume is %s", consent, state())
			}
			if s.change(time.Minute, func() { ledger.State = api.Unavailable }); state() != api.Unavailable {
				s.Error("the consent has covered a later failure")
			}
		})
	}
}

func TestADamagedBackupReplacesNoCopy(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		contact, _, turnBack := s.fallBehind(ledger)
		packs, err := filepath.Glob(filepath.Join(s.dir, backup.Subdirectory, "*", "pack-*"))
		must(s.T, err)
		for _, pack := range packs {
			must(s.T, os.Truncate(pack, 10))
		}
		var stale []byte
		s.recover(survivor.Recovery{Contact: contact, Use: survivor.UseBackup}, time.Minute, func() { turnBack(); stale = bytes.Clone(ledger.data) })
		s.expectContent(ledger.ID, stale)
		if s.expectRecoveryProblem("the backup is damaged"); !s.recovery().Open() {
			s.Errorf("pods stay off the only copy: %+v", s.recovery())
		}
	})
}

func TestRestoringTheClaimByHandIsAChoice(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		contact, better, turnBack := s.fallBehind(ledger)
		s.recover(survivor.Recovery{Contact: contact}, time.Minute, turnBack)
		s.expectContent(s.mustOrder(command.Request{Operation: command.Replace}).Volume, better)
		s.expectRecoveryProblem("[]")
	})
}
