package runs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
)

func connected(name string) *api.Site {
	return &api.Site{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: api.SiteStatus{Phase: api.PhaseConnected, Capability: wire.Capability}}
}

func runAt(sites ...string) *run {
	r := newRun(record{Sites: sites, AtOnce: 2, MaxFailures: 2, Expires: time.Now().Add(time.Hour)})
	r.scope = access.Everything()
	return r
}

func TestReply(t *testing.T) {
	cancel, halt := func(r *run) { r.Cancelled = time.Now() }, func(r *run) { r.halted = true }
	expire, demote := func(r *run) { r.Expires = time.Now().Add(-time.Second) }, func(r *run) { r.scope = access.Scope{} }
	for _, row := range []struct {
		name, stored string // the ticket; the site always has "now"
		says         runapi.State
		change       func(*run)
		action       runapi.Action
		ticket       string
		store, lost  bool
	}{
		{name: "the first contact", says: runapi.Absent, action: runapi.Prepare},
		{name: "the ticket is stored before the start", says: runapi.Ready, action: runapi.Start, ticket: "now", store: true},
		{name: "a lost order is repeated", stored: "now", says: runapi.Ready, action: runapi.Start, ticket: "now"},
		{name: "a restored site", stored: "old", says: runapi.Absent, ticket: "old", store: true, lost: true},
		{name: "another leader that is ready", stored: "old", says: runapi.Ready, ticket: "old", store: true, lost: true},
		{name: "another leader with the record", stored: "old", says: runapi.Running, ticket: "old"},
		{name: "a restored hub", says: runapi.Running, ticket: "now", store: true},
		{name: "halted", says: runapi.Ready, change: halt},
		{name: "expired", says: runapi.Ready, change: expire},
		{name: "the grant is gone", says: runapi.Ready, change: demote},
		{name: "expired with an order on its way", stored: "now", says: runapi.Ready, change: expire, action: runapi.Cancel, ticket: "now"},
		{name: "the expiry stops no pod", stored: "now", says: runapi.Running, change: expire, ticket: "now"},
		{name: "a cancellation does", stored: "now", says: runapi.Running, change: cancel, action: runapi.Cancel, ticket: "now"},
		{name: "a result", stored: "now", says: runapi.Failed, action: runapi.DropOutput, ticket: "now", store: true},
	} {
		r := runAt("a")
		if r.members[0].Ticket = row.stored; row.change != nil {
			row.change(r)
		}
		got := r.reply(r.members[0], connected("a"), &runapi.Status{Ticket: "now", Progress: runapi.Progress{State: row.says}}, time.Now())
		if got.action != row.action || got.result.Ticket != row.ticket || got.store != row.store || (got.result.State == runapi.Lost) != row.lost {
			t.Errorf("%s: %+v", row.name, got)
		}
	}
}

func TestPlan(t *testing.T) {
	r, now := runAt("away", "b", "c", "d", "silent"), time.Now()
	siteOf := func(name string) *api.Site {
		site := connected(name)
		if len(name) > 1 {
			site.Status.Phase = api.PhaseAway
		}
		return site
	}
	expect := func(what, contact string, halted, finished bool) {
		t.Helper()
		p, got := r.plan(siteOf, now), ""
		for _, m := range p.contact {
			got += m.Site
		}
		if got != contact || p.halted != halted || p.finished != finished {
			t.Errorf("%s: contacts %q, %+v", what, got, p)
		}
	}
	expect("sites that are away take no place", "bc", false, false)
	r.members[4].Ticket = "t"
	expect("a silent site keeps its place", "b", false, false)
	r.members[1].State, r.members[2].State = runapi.Failed, runapi.Lost
	expect("at the failure limit", "", true, false)
	r.MaxFailures = 0
	expect("resumed", "d", false, false)
	now = now.Add(2 * time.Hour)
	expect("after the expiry, the silent site is awaited", "", false, false)
	now = now.Add(giveUpAfter)
	expect("but not for ever", "", false, true)
	r.Expires = time.Time{}
	expect("except for a Pod", "d", false, false)
}

func TestChoose(t *testing.T) {
	var all []*api.Site
	for name, change := range map[string]func(*api.SiteStatus){
		"small": func(st *api.SiteStatus) {
			st.Nodes = []api.SiteNode{{Ready: true, Memory: 8, UsedMemory: 6}, {Memory: 99}}
		},
		"large": func(st *api.SiteStatus) { st.Nodes = []api.SiteNode{{Ready: true, Memory: 8, UsedMemory: 1}} },
		"away": func(st *api.SiteStatus) {
			st.Phase, st.Nodes = api.PhaseAway, []api.SiteNode{{Ready: true, Memory: 99}}
		},
		"old":     func(st *api.SiteStatus) { st.Capability = wire.OldestCapability - 1 },
		"adopted": func(st *api.SiteStatus) { st.Adopted = true },
		"revoked": func(st *api.SiteStatus) { st.Phase = api.PhaseRevoked },
		"stopped": func(st *api.SiteStatus) { st.Recovery = &api.SiteRecovery{Stopped: true} },
	} {
		site := connected(name)
		change(&site.Status)
		all = append(all, site)
	}
	for _, row := range []struct {
		name  string
		count int
		need  demand
		taken map[string]demand
		want  string
	}{
		{name: "all", want: "[adopted away large old revoked small stopped] 4 skipped"},
		{name: "the most free memory", count: 1, want: "[large] 0 skipped"},
		{name: "the fewest runs", count: 1, taken: map[string]demand{"large": {runs: 1}}, want: "[small] 0 skipped"},
		{name: "the only one that fits", count: 1, need: demand{memory: 3}, taken: map[string]demand{"large": {runs: 1}}, want: "[large] 0 skipped"},
		{name: "too few", count: 2, need: demand{memory: 3}, want: "1 site can take the run, which needs 2; left out: adopted (an adopted"},
	} {
		c, err := choose(all, target{selector: labels.Everything(), count: row.count}, access.Everything(), row.need, row.taken)
		if got := fmt.Sprint(c.sites, " ", len(c.skipped), " skipped ", err); !strings.Contains(got, row.want) {
			t.Errorf("%s: %s", row.name, got)
		}
	}
}

func TestCollectable(t *testing.T) {
	now := time.Now()
	var all []*run
	for _, rec := range []record{
		{Name: "beyond-the-results", Finished: now},
		{Name: "unfinished"},
		{Name: "large", Finished: now, Sites: make([]string, keepResults)},
		{Name: "old", Finished: now.Add(-keepFor - time.Hour)},
		{Name: "deleted", Finished: now, Deleted: now},
		{Name: "deleting", Deleted: now},
	} {
		all = append(all, &run{record: rec})
	}
	var got []string
	for _, r := range collectable(all, now) {
		got = append(got, r.Name)
	}
	if fmt.Sprint(got) != "[deleted old beyond-the-results]" {
		t.Error(got)
	}
}

func TestResultsKeepTheirCauses(t *testing.T) {
	r, now := runAt("a"), time.Now()
	for want, output := range map[string][]runapi.Output{
		"":                                     {{}},
		"no output: the node is down":          {{Problem: "the node is down"}},
		"no output: the site no longer has it": nil,
	} {
		status := &runapi.Status{Progress: runapi.Progress{State: runapi.Failed, Started: now}, Output: output}
		if got := r.reply(r.members[0], connected("a"), status, now).result.Message; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	r.members[0].Progress = runapi.Progress{State: runapi.Preparing, Message: "the disk is full"}
	if got := r.progress(r.members[0], connected("a"), now.Add(2*time.Hour)); got.Message != "the run expired; the site last said: the disk is full" {
		t.Errorf("%+v", got)
	}
}
