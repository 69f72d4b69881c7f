package recovery

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/datastore/group"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/node/layout"
	"github.com/atollhq/atoll/pkg/node/servertest"
)

// threeServers is n1's view of a site with three voters and a learner.
type threeServers struct {
	Backups
	reachable atomic.Int32
	backup    atomic.Pointer[time.Time]
}

func (s *threeServers) Status() datastore.Status {
	g := group.Status{Voters: 3, Needed: 2, Reachable: int(s.reachable.Load())}
	if g.Reachable == 3 {
		g.Leader = 2
	}
	return datastore.Status{Serving: true, Group: g}
}

func (*threeServers) Members() []*etcdserverpb.Member {
	return []*etcdserverpb.Member{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}, {Name: "n4", IsLearner: true}}
}
func (*threeServers) Confirm(context.Context) error                        { return nil }
func (*threeServers) Recovery(context.Context) (*survivor.Recovery, error) { return nil, nil }
func (s *threeServers) NewestBackup(context.Context) (time.Time, error)    { return *s.backup.Load(), nil }

func pathsIn(t *testing.T, dir string) layout.Paths {
	p := layout.New(dir)
	p.RecoveryRequest = filepath.Join(t.TempDir(), "request")
	must(t, os.MkdirAll(filepath.Dir(p.QuorumContact), 0o700))
	return p
}

func TestARunningServerRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Service
		if _, err := s.Do(t.Context(), survivor.Request{}); !errors.Is(err, survivor.ErrStarting) {
			t.Errorf("before the start: %v", err)
		}
		p, site, again, ended := pathsIn(t, t.TempDir()), &threeServers{}, errors.New("again"), make(chan error, 1)
		site.reachable.Store(3)
		site.backup.Store(&time.Time{})
		component := s.Component(Config{Node: "n1", Paths: p, Restart: again, Log: slog.New(slog.DiscardHandler)})
		s.Attach(Site{Store: site, Backups: site, Copies: func(context.Context) ([]survivor.Copy, error) { return nil, nil }})
		go func() { ended <- component.Run(t.Context(), func() {}) }()
		time.Sleep(time.Hour + 2*time.Second)
		if age := time.Since(storedContact(p).Quorum); age > saveEvery+observeEvery {
			t.Errorf("a power cut would leave a time that is %s old", age)
		}
		lastBackup := time.Now() // between two observations
		site.backup.Store(&lastBackup)
		for _, row := range []struct {
			reachable int32
			alive     []string
			want      string
		}{
			{3, nil, "the site has a quorum"},
			{2, nil, "enough servers answer"},
			{1, []string{"n1", "n3"}, "the hub also hears from n3"},
		} {
			site.reachable.Store(row.reachable)
			if _, err := s.Do(t.Context(), survivor.Request{Begin: true, Alive: row.alive}); err == nil || !strings.Contains(err.Error(), row.want) || exists(p.RecoveryRequest) {
				t.Errorf("want %q, got %v", row.want, err)
			}
		}
		time.Sleep(time.Hour)
		report, err := s.Do(t.Context(), survivor.Request{Begin: true, Alive: []string{"n1", "n4"}})
		if err != nil || !report.Restarting || !report.Contact.Quorum.Equal(lastBackup) {
			t.Fatalf("%+v, %v", report, err)
		}
		if err := <-ended; !errors.Is(err, again) || !exists(p.RecoveryRequest) || !storedContact(p).Quorum.Equal(lastBackup) {
			t.Errorf("%v, with %+v on disk", err, storedContact(p))
		}
	})
}

func TestARequestedRecoveryLeavesItsMark(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	dir := t.TempDir()
	member, p := servertest.Alone(t, dir, 7), pathsIn(t, dir)
	runDatastore(t, p.Datastore, formation.Membership{Group: 7, Self: member, Members: []forming.Member{member}})
	contact := survivor.Contact{Node: "n1", Quorum: time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)}
	must(t, survivor.Write(p.QuorumContact, contact))
	must(t, survivor.Write(p.RecoveryRequest, request{Request: survivor.Request{Begin: true, Use: survivor.UseBackup}}))
	resume(t, p)
	mark, err := survivor.Read[survivor.Recovery](p.Recovered)
	if err != nil || mark == nil || mark.Use != survivor.UseBackup || !mark.Contact.Quorum.Equal(contact.Quorum) || exists(p.RecoveryRequest) {
		t.Fatalf("%+v, %v", mark, err)
	}
	if summary, err := Survivor(t.Context(), dir, true); err != nil || !strings.Contains(summary, "until at least 2026-03-01T08:00:00Z") {
		t.Errorf("%s, %v", summary, err)
	}
	if must(t, LeaveSite(p, slog.New(slog.DiscardHandler))); exists(p.Recovered) || exists(p.QuorumContact) {
		t.Error("the server would take its records to another site")
	}
}

func TestARequestedRecoveryKeepsTheSafetyChecks(t *testing.T) {
	t.Parallel() // a survey waits for seconds
	dir, _, _ := besideAnother(t, 7, 7)
	p := pathsIn(t, dir)
	must(t, survivor.Write(p.RecoveryRequest, request{Request: survivor.Request{Begin: true}}))
	notes := resume(t, p)
	r, err := survivor.Read[request](p.RecoveryRequest)
	must(t, err)
	if len(notes) != 1 || r == nil || !strings.Contains(r.Refused.Cause, "not the last one") || recordIn(t, dir).Group() != 7 || exists(p.Recovered) {
		t.Errorf("the notes are %v, and the request %+v", notes, r)
	}
	if notes := resume(t, p); len(notes) > 0 {
		t.Errorf("the next start tries again: %v", notes)
	}
}
