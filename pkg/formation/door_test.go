package formation_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

func (b *testBox) door() string { return filepath.Join(b.dir, "server", "box", "open") }

func (b *testBox) isClosed() bool {
	_, err := os.Stat(b.door())
	return os.IsNotExist(err)
}

func TestATokenClosesAWeekAfterTheSiteIsSetUp(t *testing.T) {
	token := siteToken(t, 1)
	s := &boxes{t: t, token: token}
	first, early, spare, late := s.add(), s.add(), s.add(), s.add()
	seats := &giver{granted: map[string]bool{}, free: true}
	var site string
	restart := func(behind time.Duration) {
		if first.behind = behind; first.stop != nil {
			checktest.NoError(t, first.stop())
		}
		s.start(first)
		first.await(t)
		first.SetSeats(seats)
		site = first.listener.Addr().String()
	}
	seat := func(free bool) {
		seats.mu.Lock()
		defer seats.mu.Unlock()
		seats.free, seats.namesake = free, !free
	}

	t.Log("a clock that jumps by years closes nothing")
	restart(5 * 365 * 24 * time.Hour)
	restart(0)
	s.start(early, site)
	if early.await(t); early.isClosed() {
		t.Error("a server that has joined in time admits nobody")
	}
	checktest.NoError(t, early.StartOver())
	checktest.NoError(t, early.stop()) // it gives no seats, and the next box would ask it
	seat(false)
	s.start(spare, site)
	spare.waitsFor(t, "seats are taken")
	soon(t, "the spare's pass", func() bool {
		_, err := os.Stat(filepath.Join(spare.dir, "server", "box", "pass"))
		return err == nil
	})
	checktest.NoError(t, spare.stop())

	t.Log("the week ends, whatever the clock says")
	checktest.NoError(t, os.WriteFile(first.door(), []byte("10ms\n"), 0o600))
	restart(time.Hour)
	soon(t, "the door closing", first.isClosed)
	seat(true)
	s.start(late, site)
	late.waitsFor(t, "admits servers for a week")
	if try := remedy.Of(late.Problem()); !strings.Contains(try, "atoll token site") {
		t.Errorf("it says: %s", try)
	}
	checktest.NoError(t, late.stop())

	t.Log("a former member, a spare and an agent need no new token")
	for _, b := range []*testBox{early, spare} {
		s.start(b, site)
		if m := b.await(t); !m.Joined || !b.isClosed() {
			t.Errorf("%s: %+v, or it has opened the door again", b.name, m)
		}
		checktest.NoError(t, b.stop())
	}
	_, _, err := pki.EnsureTokens(first.dir, first.authority(t), "secret-of-servers", "secret-of-agents")
	checktest.NoError(t, err)
	if _, got, err := find(t, token.Agents(), site); err != nil || got.Secret() != "secret-of-agents" {
		t.Errorf("an agent: %v", err)
	}

	t.Log("a renewal admits anybody until it ends")
	key := checktest.Must(formation.RenewalKey(first.dir))
	s.token = token.Renew(time.Now().Add(-3*time.Hour), key)
	s.start(late, site)
	late.waitsFor(t, "admits servers for a week")
	checktest.NoError(t, late.stop())
	s.token = token.Renew(time.Now().Add(time.Hour), key)
	s.start(late, site)
	late.await(t)
}

func TestATokenOfAnEarlierReleaseNeverCloses(t *testing.T) {
	s := &boxes{t: t, token: checktest.Must(sitetoken.Parse("atoll1.shop.1.0.gsqzarnhw46zwqujv9fq5n67wa.y8rz7sqr"))}
	first, late := s.add(), s.add()
	s.start(first)
	first.await(t)
	first.SetSeats(&giver{granted: map[string]bool{}, free: true})
	s.start(late, first.listener.Addr().String())
	if m := late.await(t); !m.Joined || !first.isClosed() {
		t.Errorf("%+v, or the site counts a week", m)
	}
}
