package hostupdate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

// simulation is a fleet at noon, with an update for all its sites.
type simulation struct {
	fleetView
	t   *testing.T
	all []*api.Site
	u   api.HostUpdate
	m   *membership
}

func simulate(t *testing.T, sites int) *simulation {
	s := &simulation{t: t, fleetView: fleetView{sites: map[string]*api.Site{}}}
	s.Now = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	s.u.UID, s.u.CreationTimestamp.Time, s.u.Spec.Selector = "1", s.Now, &metav1.LabelSelector{}
	for i := range sites {
		site := &api.Site{Status: api.SiteStatus{
			Phase: api.PhaseConnected, Capability: wire.Capability, Nodes: slices.Repeat([]api.SiteNode{{Role: "server"}}, 3),
		}}
		site.Name = fmt.Sprint("s", i)
		s.all, s.sites[site.Name] = append(s.all, site), site
	}
	return s
}

// round lets time pass and reconciles. The sites that then have the order report a state, and the others pause.
func (s *simulation) round(after time.Duration, state string, wantOrders int) {
	s.t.Helper()
	if s.Openings = (schedule.Openings{Now: s.Now.Add(after)}); s.m == nil {
		var err error
		if s.m, err = newMembership(&s.u, s.all, api.RolloutSpec{}, nil); err != nil {
			s.t.Fatal(err)
		}
	}
	d := plan(&s.u, s.m, &s.fleetView)
	if s.u.Status, s.u.Spec.Hold = d.status, s.u.Spec.Hold || d.halt; len(d.ordered) != wantOrders {
		s.t.Fatalf("%d orders, want %d: %+v", len(d.ordered), wantOrders, d.status.Rollout)
	}
	for _, site := range s.all {
		p, order := wire.HostProgress{ID: string(s.u.UID), State: hosts.Paused}, (*api.HostUpdate)(nil)
		if slices.Contains(d.ordered, site.Name) {
			p.State, order = state, &s.u
		}
		setOrder(&site.Status, order, s.Now)
		site.Status.HostUpdate = hostorder.WithProgress(site.Status.HostUpdate, &p, s.Now)
	}
}

func (s *simulation) want(texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		if got := fmt.Sprint(s.u.Status.Rollout.Message, s.u.Status.Sites); !strings.Contains(got, text) {
			s.t.Errorf("%q is not in %s", text, got)
		}
	}
}

func TestDefaultWavesNameTheSitesThatTheyLeaveOut(t *testing.T) {
	s := simulate(t, 2003)
	s.all[0].Status.Capability, s.all[1].Status.Adopted, s.all[2].Status.Nodes = wire.OldestCapability-1, true, []api.SiteNode{{Role: "server"}}
	for _, orders := range []int{1, 199, 1800, 0} {
		s.round(time.Minute, hosts.Updating, orders)
		s.round(time.Minute, hosts.Updated, orders)
	}
	s.want("2000 of 2003 sites updated", "s0 Skipped the site's atoll is older", "adopted", "--allow-downtime")
	if s.unfinished(s.m) {
		t.Error("the controller would not rest")
	}
}

func TestWindowsHoldsAndSlots(t *testing.T) {
	s := simulate(t, 4)
	s.u.Spec.Waves, s.u.Spec.AtOnce = []api.Wave{{}}, 2
	s.all[0].Status.Hold = &api.SiteHold{Reason: "stocktaking"}
	s.windows = schedule.NewSet([]api.Window{{ObjectMeta: metav1.ObjectMeta{Name: "night"}, Spec: api.WindowSpec{Kind: api.KindWindow, From: "02:00", To: "03:00"}}})
	s.round(0, "", 0)
	s.want("waits for 02:00", "s0 Postponed held at the site: stocktaking")
	s.round(14*time.Hour, hosts.Updating, 2)
	s.round(time.Hour, "", 0)
	s.round(23*time.Hour, hosts.Updating, 2)
	s.u.Spec.Hold = true
	s.round(time.Minute, "", 0)
	s.u.Spec.Hold = false
	for _, orders := range []int{2, 1, 0} {
		s.round(time.Minute, hosts.Updated, orders)
	}
	s.want("3 of 4 sites updated", "1 to follow")
	s.all[0].Status.Hold = nil
	s.round(time.Minute, hosts.Updated, 1)
}

func TestASiteThatDoesNotReturnHaltsTheUpdate(t *testing.T) {
	s := simulate(t, 20)
	s.round(0, hosts.Updating, 1)
	canary := &s.sites[s.m.Members[0].Site].Status
	canary.Phase, canary.Since = api.PhaseAway, &metav1.Time{Time: s.Now}
	s.round(10*time.Minute, hosts.Updating, 1)
	s.round(lostAfter, "", 0)
	s.want("halted in wave first", "has not connected since")
}

func TestANewerUpdateTakesSitesOver(t *testing.T) {
	s := simulate(t, 3)
	s.round(0, hosts.Failed, 1)
	s.round(time.Minute, "", 0)
	s.m.cede(&membership{Members: slices.Clone(s.m.Members[:2])}, "retry", s.sites)
	s.sites[s.m.Members[0].Site].Status.HostUpdate, s.u.Spec.Hold = &api.SiteHostUpdate{ID: "2"}, false
	s.round(time.Minute, hosts.Updated, 1)
	s.round(time.Minute, "", 0)
	s.want("1 of 3 sites updated, 1 failed, 1 skipped", "retry has taken over")
}

func TestAnUpdateWaitsForTheRestoreOfAGuest(t *testing.T) {
	s := simulate(t, 1)
	s.all[0].Status.Recovery = &api.SiteRecovery{Guests: []string{"b"}, Sources: []string{"b"}}
	s.round(time.Minute, hosts.Updating, 0)
	s.want("restoring the volumes of b")
	s.all[0].Status.Recovery.Sources = nil
	s.round(time.Minute, hosts.Updating, 1)
}

func TestAllowDowntimeIncludesASiteWithOneServer(t *testing.T) {
	for allow, orders := range map[bool]int{false: 0, true: 1} {
		s := simulate(t, 1)
		s.all[0].Status.Nodes, s.u.Spec.AllowDowntime = []api.SiteNode{{Role: "server"}}, allow
		s.round(time.Minute, hosts.Updating, orders)
		if allow && !s.all[0].Status.HostUpdate.AllowDowntime {
			t.Error("the site's order does not allow the downtime")
		}
	}
}

func TestAnUpdateOfOneSiteLeavesTheOthers(t *testing.T) {
	s := simulate(t, 3)
	s.u.Spec.Selector, s.u.Spec.Site = nil, "s1"
	s.round(time.Minute, hosts.Updating, 1)
	if len(s.m.Members) != 1 || s.m.Members[0].Site != "s1" {
		t.Errorf("the members are %v", s.m.Members)
	}
}

func TestPromoteLetsAWavePass(t *testing.T) {
	s := simulate(t, 3)
	s.u.Spec.Waves = []api.Wave{{Count: 1, Approval: true}}
	s.round(time.Minute, hosts.Updated, 1)
	s.round(time.Hour, hosts.Updated, 0)
	s.u.Spec.Promote = 1
	s.round(time.Minute, hosts.Updating, 2)
}
