package hostupdate

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

// View is a host update as one user may see it. Counts and Sites cover only that user's sites.
type View struct {
	Name    string         `json:"name"`
	State   string         `json:"state"`
	Created time.Time      `json:"created"`
	Wave    int            `json:"wave"` // from 0
	Waves   int            `json:"waves"`
	Counts  map[string]int `json:"counts"` // by the state of a site
	// Selector, Reason and Message are for users who see all sites, because they may name or count the others.
	Selector string `json:"selector,omitempty"`
	Reason   string `json:"reason,omitempty"`
	Message  string `json:"message,omitempty"`
	// Sites and MaySteer are left out of lists.
	Sites    []api.HostUpdateSite `json:"sites,omitempty"`
	MaySteer bool                 `json:"maySteer,omitempty"`
}

// summary returns the view of a user who sees all sites, without them. It needs no membership.
func summary(u *api.HostUpdate) View {
	st := &u.Status.Rollout
	v := View{
		Name: u.Name, State: st.State, Created: u.CreationTimestamp.UTC(), Wave: st.Wave, Waves: len(st.Waves),
		Selector: u.Spec.Site, Reason: wire.OneLine(u.Spec.Reason), Message: st.Message,
	}
	if v.State == "" {
		v.State = api.RolloutWaiting
	}
	if u.Spec.Selector != nil {
		if v.Selector = "all sites"; len(u.Spec.Selector.MatchLabels)+len(u.Spec.Selector.MatchExpressions) > 0 {
			v.Selector = metav1.FormatLabelSelector(u.Spec.Selector)
		}
	}
	t := st.Totals
	v.Counts = map[string]int{
		hosts.Updated: t.Healthy, hosts.Failed: t.Failed, hosts.Updating: t.Changing, hosts.Postponed: t.Postponed,
		hostorder.Skipped: u.Status.Skipped, hostorder.Waiting: t.Sites - t.Healthy - t.Failed - t.Changing - t.Postponed,
	}
	return v
}

// detail lists every site that sees takes, whereas the object's status lists at most maxListed. nil takes all.
func detail(u *api.HostUpdate, m *membership, f *fleetView, sees func(*api.Site) bool) View {
	v := summary(u)
	if v.Counts = map[string]int{}; sees != nil {
		v.Selector, v.Reason, v.Message = "", "", ""
	}
	for _, one := range m.Members {
		if site := f.sites[one.Site]; sees == nil || (site != nil && sees(site)) {
			_, line := f.assess(u, one)
			line.Name = one.Site
			v.Sites = append(v.Sites, line)
			v.Counts[line.State]++
		}
	}
	return v
}

// Halts lists the halted updates, for the alerts.
func Halts(updates []*api.HostUpdate) (all []alert.Halt) {
	updates = slices.DeleteFunc(slices.Clone(updates), func(u *api.HostUpdate) bool { return u.Status.Rollout.State != api.RolloutHalted })
	for _, u := range updates {
		halt := alert.Halt{Type: alertapi.HostUpdateHalted, Name: u.Name}
		for _, site := range u.Status.Sites {
			if site.State == hosts.Failed {
				halt.Failed = append(halt.Failed, alert.Failure{Site: site.Name, Text: site.Message})
			}
		}
		all = append(all, halt)
	}
	return all
}
