package sitebackup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func (s *site) CheckSwap(context.Context, string, int64) error { defer s.lock()(); return s.obstacle }

func (s *site) CreateLike(_ context.Context, id, _ string, source *api.Source, _ int64) error {
	defer s.lock()()
	s.volumes = append(s.volumes, &volume{Volume: api.Volume{ID: id, Owner: "n1", SizeBytes: 1 << 20, State: api.Filling, Source: source, Created: time.Now()}})
	return nil
}

func (s *site) Swap(_ context.Context, from, to string, begin func() error) error {
	if err := begin(); err != nil {
		return err
	}
	defer s.lock()()
	old, next := s.find(from), s.find(to)
	next.Namespace, next.Claim, next.Mounted, old.Namespace, old.Claim, old.Mounted = old.Namespace, old.Claim, old.Mounted, "", "", false
	return nil
}

func (*site) EndSwap(context.Context)        {}
func (*site) Pods(string, string) (_, _ int) { return 1, 1 }

func (s *site) Discard(_ context.Context, id string) error {
	defer s.lock()()
	s.volumes = slices.DeleteFunc(s.volumes, func(v *volume) bool { return v.ID == id })
	return nil
}

// order sends a request about shop/ledger, and lets the site work on it.
func (s *site) order(r command.Request) (command.Replacement, error) {
	r.Namespace, r.Claim = "shop", "ledger"
	if r.ID == "" {
		r.ID = strings.ToLower(rand.Text())
	}
	response, err := s.servers["n2"].Do(s.Context(), r)
	time.Sleep(time.Minute)
	return append(response.Replacements, command.Replacement{})[0], err
}

func (s *site) mustOrder(r command.Request) command.Replacement {
	s.Helper()
	replacement, err := s.order(r)
	must(s.T, err)
	return replacement
}

// expectLedger checks the newest replacement, the claim's content and the number of volumes.
func (s *site) expectLedger(phase command.Phase, content []byte, volumes int) command.Replacement {
	s.Helper()
	response, err := s.servers["n2"].Do(s.Context(), command.Request{Operation: command.Restores})
	must(s.T, err)
	defer s.lock()()
	v, newest := s.volumes[slices.IndexFunc(s.volumes, func(v *volume) bool { return v.Claim == "ledger" })], response.Replacements[0]
	if newest.Phase != phase || !bytes.Equal(v.data, content) || len(s.volumes) != volumes {
		s.Fatalf("want %s with %d volumes, got %d and %+v (%v); the content is right: %t", phase, volumes, len(s.volumes), newest, newest.Problem, bytes.Equal(v.data, content))
	}
	return newest
}

// damaged starts with a mounted claim that differs from its backup.
func damaged(t *testing.T, run func(s *site, saved, present []byte)) {
	scenario(t, func(s *site, ledger *volume) {
		saved := bytes.Clone(ledger.data)
		s.change(0, func() { ledger.data[0]++; ledger.Mounted = true })
		run(s, saved, bytes.Clone(ledger.data))
	})
}

func TestReplaceUndoAndDiscard(t *testing.T) {
	damaged(t, func(s *site, saved, present []byte) {
		if plan := s.mustOrder(command.Request{Operation: command.Replace, DryRun: true}); plan.Phase != command.Planned || len(s.volumes) != 1 {
			s.Fatalf("a dry run: %+v", plan)
		}
		for range 2 { // a request whose answer was lost is sent again
			s.mustOrder(command.Request{Operation: command.Replace, ID: "restore1"})
			s.expectLedger(command.Done, saved, 2)
		}
		s.expectNote("is kept as volume pv-ledger")
		if n := len(s.backups()); n != 2 {
			s.Errorf("%d backups: the restored content has none of its own", n)
		}
		for range 2 {
			s.mustOrder(command.Request{Operation: command.Undo, ID: "undoing1", Of: "restore1"})
			s.expectLedger(command.Done, present, 2)
		}
		s.mustOrder(command.Request{Operation: command.Undo})
		s.expectLedger(command.Done, saved, 2)
		s.mustOrder(command.Request{Operation: command.Discard, DryRun: true})
		s.expectLedger(command.Done, saved, 2)
		s.mustOrder(command.Request{Operation: command.Discard})
		s.expectLedger(command.Done, saved, 1)
		for _, operation := range []string{command.Undo, command.Discard} {
			if _, err := s.order(command.Request{Operation: operation}); err == nil || !strings.Contains(err.Error(), "keeps no former content") {
				s.Errorf("%s after the discard: %v", operation, err)
			}
		}
		s.expectNoProblem()
	})
}

// stall orders a restore whose destination then goes away.
func (s *site) stall() {
	s.Helper()
	_, err := s.servers["n1"].Do(s.Context(), command.Request{Operation: command.Replace, ID: "restore1", Namespace: "shop", Claim: "ledger"})
	must(s.T, err)
	s.change(time.Hour/2, func() { s.offline = true })
}

func TestAReplacementOutlastsItsLeaderAndItsDestination(t *testing.T) {
	damaged(t, func(s *site, saved, present []byte) {
		s.stall()
		s.change(time.Minute, func() { s.leader = "n2" })
		if r := s.expectLedger(command.Filling, present, 2); r.Problem == nil || !strings.Contains(r.Problem.Cause, "not mounted") {
			s.Errorf("the restore waits for %v", r.Problem)
		}
		if same := s.mustOrder(command.Request{Operation: command.Replace}); same.ID != "restore1" {
			s.Errorf("the same command begins another restore: %+v", same)
		}
		if _, err := s.order(command.Request{Operation: command.Replace, Backup: "9-20300101T000000Z"}); err == nil || !strings.Contains(err.Error(), "is under way") {
			s.Errorf("a second restore of the claim: %v", err)
		}
		s.change(2*time.Minute, func() { s.offline = false })
		s.expectLedger(command.Done, saved, 2)
	})
}

func TestUndoCancelsADownload(t *testing.T) {
	damaged(t, func(s *site, _, present []byte) {
		s.stall()
		for range 2 {
			s.mustOrder(command.Request{Operation: command.Undo, Of: "restore1"})
		}
		s.change(2*time.Minute, func() { s.offline = false })
		s.expectLedger(command.Cancelled, present, 1)
	})
}

func TestAReplacementDoesNotComeBackWithASnapshot(t *testing.T) {
	damaged(t, func(s *site, _, present []byte) {
		s.stall()
		s.change(time.Minute, func() { s.leader = "" })
		must(s.T, os.WriteFile(s.mark, nil, 0o600))
		s.change(time.Minute, func() { s.leader, s.offline = "n1", false })
		s.expectLedger(command.Failed, present, 1)
	})
}

func TestADamagedBackupIsNotSwappedIn(t *testing.T) {
	damaged(t, func(s *site, _, present []byte) {
		packs, err := filepath.Glob(filepath.Join(s.dir, "backups", "*", "pack-*"))
		must(s.T, err)
		for _, pack := range packs {
			must(s.T, os.Truncate(pack, 100))
		}
		s.mustOrder(command.Request{Operation: command.Replace})
		if r := s.expectLedger(command.Failed, present, 1); !strings.Contains(r.Problem.Cause, "damaged") {
			s.Errorf("the cause is %v", r.Problem)
		}
	})
}

func TestWithoutRoomOnlyAnIdleClaimIsOverwritten(t *testing.T) {
	damaged(t, func(s *site, saved, _ []byte) {
		s.change(0, func() { s.obstacle = api.ErrNoSpace })
		if _, err := s.order(command.Request{Operation: command.Replace}); err == nil || !strings.Contains(err.Error(), "is in use, and cannot get a second volume") {
			s.Errorf("a mounted claim: %v", err)
		}
		s.change(0, func() { s.volumes[0].Mounted = false })
		s.mustOrder(command.Request{Operation: command.Replace})
		s.expectLedger(command.Done, saved, 1)
	})
}

func TestASiteThatStaysClosedIsReported(t *testing.T) {
	damaged(t, func(s *site, saved, _ []byte) {
		s.change(0, func() { s.closed = errors.New("the till fails") })
		s.mustOrder(command.Request{Operation: command.Replace})
		s.expectLedger(command.Starting, saved, 2)
		time.Sleep(5 * time.Minute)
		if r := s.expectLedger(command.Done, saved, 2); r.Problem == nil || r.Problem.Cause != "the till fails" {
			s.Errorf("the problem is %v", r.Problem)
		}
	})
}
