package hostupdate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/schedule"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// lostAfter is when a site that went silent during its update counts as failed. Such a site cannot say so itself.
	lostAfter = 30 * time.Minute
	// stuckAfter is longer than the limit of any step at a site.
	stuckAfter = 2 * time.Hour
	maxListed  = 200
)

// fleetView is the fleet at one instant.
type fleetView struct {
	sites   map[string]*api.Site
	windows *schedule.Set
	schedule.Openings
}

type decision struct {
	status  api.HostUpdateStatus
	halt    bool
	ordered []string // all sites that are to have the order now
}

// plan does no I/O and reads no clock.
func plan(u *api.HostUpdate, m *membership, f *fleetView) (d decision) {
	policy := assignment.PolicyOf(m.Strategy, "")
	policy.Hold, policy.Promote, policy.Deadline = u.Spec.Hold, u.Spec.Promote, stuckAfter
	sites := make([]rollout.Site, len(m.Members))
	for i, one := range m.Members {
		s, line := f.assess(u, one)
		s.Wave, s.Held, line.Name = one.Wave, line.State == hostorder.Skipped, one.Site
		switch line.State {
		case hosts.Updated:
			s.Told, s.Verdict = true, rollout.Healthy
		case hosts.Failed:
			s.Told, s.Verdict = true, rollout.Failed
		case hostorder.Skipped:
			d.status.Skipped++
		default:
			if s.Told && !s.Blocked {
				d.ordered = append(d.ordered, one.Site)
			}
		}
		if sites[i] = s; line.State != hosts.Updated {
			d.status.Sites = append(d.status.Sites, line)
		}
	}
	actions := rollout.Plan(policy, assignment.PlannerStatus(u.Status.Rollout), sites, f.Now)
	for _, i := range actions.Tell {
		if sites[i].Reachable {
			d.ordered = append(d.ordered, m.Members[i].Site)
		}
	}
	if d.halt = actions.Hold; d.halt || u.Spec.Hold {
		d.ordered = nil
	}
	d.status.Rollout = (&assignment.Rollout{Policy: policy, Status: actions.Status}).APIStatus()
	d.status.Rollout.Message = message(d.status)
	last := []string{hosts.Postponed, hostorder.Skipped, hosts.Updating, hosts.Failed}
	slices.SortStableFunc(d.status.Sites, func(a, b api.HostUpdateSite) int { return slices.Index(last, b.State) - slices.Index(last, a.State) })
	d.status.Sites = d.status.Sites[:min(len(d.status.Sites), maxListed)]
	return d
}

// assess describes a member to the planner and to people.
func (f *fleetView) assess(u *api.HostUpdate, m member) (rollout.Site, api.HostUpdateSite) {
	line := func(state, text string) api.HostUpdateSite { return api.HostUpdateSite{State: state, Message: text} }
	site := f.sites[m.Site]
	if m.Result != "" || site == nil {
		return rollout.Site{Reachable: true}, line(cmp.Or(m.Result, hostorder.Skipped), cmp.Or(m.Message, "the site was deleted"))
	}
	st := site.Status.HostUpdate
	if st == nil || st.ID != string(u.UID) {
		st = &api.SiteHostUpdate{Withdrawn: true}
	}
	s := rollout.Site{Reachable: site.Status.Phase == api.PhaseConnected, Since: timeOf(site.Status.Since), ToldAt: timeOf(st.Since)}
	s.Given = s.ToldAt
	if hosts.Final(st.State) {
		return s, line(st.State, st.Message)
	}
	if why := hostorder.WhySkipped(site, u.Spec.AllowDowntime); why != "" {
		return s, line(hostorder.Skipped, why)
	}
	blocked, long := f.blocked(site)
	s.Blocked = blocked != ""
	// A site that has stopped between two steps gives up its slot, and needs one again to continue.
	s.Told = st.State == hosts.Updating || (!st.Withdrawn && s.Reachable && !s.Blocked)
	switch {
	case s.Told && st.State == hosts.Postponed:
		s.Stage, s.Postponed = rollout.Staged, s.ToldAt
	case s.Told && !s.Reachable && f.Now.Sub(s.Since) > lostAfter:
		return s, line(hosts.Failed, "the site has not connected since this step: "+st.Message)
	case s.Told && min(f.Now.Sub(s.ToldAt), f.Now.Sub(s.Since)) > stuckAfter:
		return s, line(hosts.Failed, "the site has reported no progress for two hours: "+st.Message)
	case s.Told:
	case !s.Reachable:
		return s, line(hostorder.Waiting, "the site is offline")
	case long:
		s.Postponed = u.CreationTimestamp.Time
		return s, line(hosts.Postponed, blocked)
	case s.Blocked:
		return s, line(hostorder.Waiting, blocked)
	}
	return s, line(cmp.Or(st.State, hostorder.Waiting), st.Message)
}

// blocked says why a site must not change now, and whether that may last too long for its wave to wait.
func (f *fleetView) blocked(site *api.Site) (why string, long bool) {
	if h := site.Status.Hold; h != nil && (h.Until == nil || h.Until.After(f.Now)) {
		return "held at the site: " + h.Reason, true
	}
	busy := sitefacts.Busy(site)
	delete(busy, operation.CannotTrade) // the site waits for that itself, and fails an update that has caused it
	if why := operation.Decide(operation.HostUpdate, busy, 0).Reason; why != "" {
		return "the site " + why, false
	}
	windows := f.windows.For(site.Labels, site.Spec.TimeZone)
	if !f.OpensWithin(windows, 0) {
		return "the site " + windows.Describe(f.Now), !f.OpensWithin(windows, rollout.LongestWait)
	}
	return "", false
}

// message adapts the planner's sentence, which is about releases.
func message(s api.HostUpdateStatus) string {
	t := s.Rollout.Totals
	switch {
	case t.Sites+s.Skipped == 0:
		return "no site is selected"
	case s.Rollout.State == api.RolloutDone:
		return fmt.Sprintf("%d of %s updated, %d failed, %d skipped, %d to follow",
			t.Healthy, prose.Count(t.Sites+s.Skipped, "site"), t.Failed, s.Skipped, t.Sites-t.Healthy-t.Failed)
	}
	return strings.NewReplacer("activates the release", "is updated", "the release", "the update", " (see atoll fleet why)", "").Replace(s.Rollout.Message)
}

func timeOf(t *metav1.Time) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.Time
}

// unfinished reports whether the result of some member can still change.
func (f *fleetView) unfinished(m *membership) bool {
	return slices.ContainsFunc(m.Members, func(one member) bool {
		site := f.sites[one.Site]
		if one.Result != "" || site == nil {
			return false
		}
		st := site.Status.HostUpdate
		return st == nil || st.ID != m.ID || !hosts.Final(st.State)
	})
}
