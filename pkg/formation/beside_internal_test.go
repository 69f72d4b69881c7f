package formation

import (
	"errors"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// standingOf is a group that does so.
type standingOf struct {
	SeatGiver
	now Standing
}

func (s standingOf) Standing() Standing { return s.now }

// Members of two groups of one site say so, and where to do what.
func TestTwoGroupsBesideEachOther(t *testing.T) {
	record := func(group uint64) forming.Record {
		return forming.Record{Vote: forming.Committed, Proposal: &forming.Proposal{ID: group}, Lived: true}
	}
	now := time.Now()
	other := func(group uint64, voters int, since, at time.Duration) seen {
		return seen{
			boxView: boxView{Record: record(group), Name: "n3", Lives: true, Voters: voters, proven: true}, from: netip.MustParseAddr("10.0.0.3"), since: now.Add(-since), at: now.Add(-at),
		}
	}
	stranger := other(8, 3, time.Hour, 0)
	stranger.proven = false
	one, three, cut := Standing{Lives: true, Voters: 1}, Standing{Lives: true, Voters: 3}, Standing{Voters: 3}
	for _, row := range []struct {
		name  string
		ours  Standing
		other seen
		where string
	}{
		{"a companion", three, other(7, 3, time.Hour, 0), ""},
		{"one that only comes back to join", three, other(8, 1, time.Second, 0), ""},
		{"one that has gone", three, other(8, 1, time.Hour, time.Minute), ""},
		{"a server that was recovered while others lived", three, other(8, 1, time.Hour, 0), "on each of those run"},
		{"and what it says itself", one, other(8, 3, time.Hour, 0), "on this server run"},
		{"blank boxes have formed the site again while this server was off, which has the data", cut, stranger, "on the servers of the cluster to discard run"},
		{"the same, and it was made the last survivor", one, stranger, "on the servers of the cluster to discard run"},
		{"two of one server each", one, other(8, 1, time.Hour, 0), "on the servers of the cluster to discard run"},
	} {
		b := &Box{record: record(7), views: map[string]seen{"c": row.other}, seats: standingOf{now: row.ours}}
		err := b.Problem()
		if (row.where == "") != (err == nil) || err != nil && (!errors.Is(err, ErrTwoGroups) || !strings.Contains(err.Error(), "n3 (10.0.0.3)") || !strings.Contains(remedy.Of(err), row.where)) {
			t.Errorf("%s: %v; %s", row.name, err, remedy.Of(err))
		}
		if err := b.Visitors(); err != nil { // the token is that of this site alone
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

// Many shops have one token, and a used box of one is plugged in at another. Each side says which of them has to do something, and nobody is told to delete.
func TestABoxOfAnotherShop(t *testing.T) {
	token, err := sitetoken.Generate("site", 3, time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	group := func(id uint64) forming.Record {
		return forming.Record{Vote: forming.Committed, Proposal: &forming.Proposal{ID: id}, Lived: true}
	}
	shop, used, alone := Standing{Lives: true, Voters: 3}, Standing{Voters: 3}, Standing{Lives: true, Voters: 1}
	for _, row := range []struct {
		name         string
		ours, theirs Standing
		want         string
	}{
		{"the shop, of the box", shop, used, "if n3 (10.0.0.3) came here"},
		{"the box, of the shop", used, shop, "if this server came here"},
		{"the shop, of one that was a site by itself", shop, alone, "if n3 (10.0.0.3) came here"},
		{"that one, of the shop", alone, shop, "if this server came here"},
		{"two that run alone", alone, alone, "if one of the two came here"},
	} {
		other := seen{boxView: boxView{Record: group(8), Name: "n3", Lives: row.theirs.Lives, Voters: row.theirs.Voters}, from: netip.MustParseAddr("10.0.0.3"), at: time.Now()}
		b := &Box{BoxConfig: BoxConfig{Token: token}, record: group(7), views: map[string]seen{"c": other}, seats: standingOf{now: row.ours}}
		err := b.Visitors()
		if try := remedy.Of(err); !strings.Contains(try, row.want) || !strings.Contains(try, "atoll member rejoin") || strings.Contains(try, "remove") {
			t.Errorf("%s: %v; %s", row.name, err, try)
		}
		if err := b.Problem(); err != nil {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}

// The others may have new addresses, or the site may have gone on: a member that misses somebody asks all who are there to speak up.
func TestWhoLooksForOthers(t *testing.T) {
	member := forming.Record{Vote: forming.Committed, Proposal: &forming.Proposal{ID: 7}, Lived: true}
	for _, row := range []struct {
		name      string
		record    forming.Record
		leader    bool
		unreached time.Duration // so long ago
		want      bool
	}{
		{"a blank box", forming.Record{}, false, time.Hour, true},
		{"a member, all is well", member, true, time.Hour, false},
		{"without a leader", member, false, time.Hour, true},
		{"another server is not where it was", member, true, time.Second, true},
	} {
		b := &Box{record: row.record, seats: standingOf{now: Standing{Leader: row.leader}}}
		b.unreached.Store(time.Now().Add(-row.unreached).UnixNano())
		if b.looking() != row.want {
			t.Errorf("%s: %t", row.name, !row.want)
		}
	}
}

// What a server has counts for more than what another one says. In its first run nobody has read it before the datastore started.
func TestWhatAMemberHas(t *testing.T) {
	read, lived := forming.Entry{Term: 2, Index: 50}, forming.Entry{Term: 3, Index: 90}
	for _, row := range []struct {
		name     string
		ran      bool
		reached  forming.Entry
		standing forming.Entry
		want     forming.Entry
	}{
		{"its datastore has not run", false, unread, forming.Entry{}, forming.Entry{}},
		{"the first run, which has just begun", true, unread, forming.Entry{}, unread},
		{"the first run", true, unread, lived, lived},
		{"started again", true, read, forming.Entry{}, read},
		{"started again, and the group has lived since", true, read, lived, lived},
	} {
		b := &Box{reached: row.reached, seats: standingOf{now: Standing{Committed: row.standing}}}
		if _, got := b.progress(forming.Record{Lived: row.ran}); got != row.want {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}

// One that is started again and again says at first that it has nothing, and that may be the last that is heard of it.
func TestWhatAServerHadBeforeItWasStartedAgain(t *testing.T) {
	const box = "c"
	b := &Box{dir: openDirectory(filepath.Join(t.TempDir(), "boxes.json")), views: map[string]seen{}, wake: make(chan struct{}, 1), log: slog.New(slog.DiscardHandler)}
	has := forming.Entry{Term: 2, Index: 50}
	for _, row := range []struct {
		name         string
		group        uint64
		says, counts forming.Entry
	}{
		{"it runs", 7, has, has},
		{"it was started again", 7, forming.Entry{}, has},
		{"it belongs to another group", 8, forming.Entry{}, forming.Entry{}},
	} {
		record := forming.Record{Box: box, Vote: forming.Committed, Proposal: &forming.Proposal{ID: row.group}}
		b.took(boxView{Record: record, Name: "n3", Port: 1, Has: row.says}, netip.MustParseAddr("10.0.0.3"))
		if got := b.views[box].Has; got != row.counts {
			t.Errorf("%s: %v, want %v", row.name, got, row.counts)
		}
	}
}
