package hostupdate

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/internal/hostorder"
	"github.com/atollhq/atoll/internal/contract/hosts"
)

// membership is what is decided once for an update. It is a row, because it can be too large for an object.
type membership struct {
	ID       string          `json:"id"`
	Strategy api.RolloutSpec `json:"strategy"`
	Members  []member        `json:"members"` // in the order in which they are assigned
}

type member struct {
	Site string `json:"site"`
	Wave int    `json:"wave,omitempty"`
	// Result and Message are set for a site that was skipped, or that a newer update has taken over.
	Result  string `json:"result,omitempty"`
	Message string `json:"message,omitempty"`
}

// strategyOf fills in what an update leaves open. Unlike a release, an update always has waves and a halt rule,
// because no site can roll it back.
func strategyOf(spec api.HostUpdateSpec, fleet api.RolloutSpec, sites int) api.RolloutSpec {
	s := api.RolloutSpec{AtOnce: fleet.AtOnce, Halt: cmp.Or(fleet.Halt, api.HaltRule{FailedPercent: 10, MinSites: 10})}
	switch {
	case len(spec.Waves) > 0:
		s.Waves = slices.Clone(spec.Waves)
	case sites <= 1:
		s.Waves = []api.Wave{{}}
	case len(fleet.Waves) > 1:
		s.Waves = slices.Clone(fleet.Waves)
	default:
		s.Waves = []api.Wave{{Name: "first", Count: 1}, {Name: "tenth", Percent: 10}}
	}
	if last := s.Waves[len(s.Waves)-1]; last.Selector != nil || last.Cohort != "" || last.Count > 0 || last.Percent%100 > 0 {
		s.Waves = append(s.Waves, api.Wave{Name: "rest"})
	}
	for i, w := range s.Waves {
		if spec.AtOnce > 0 {
			s.Waves[i].AtOnce = min(spec.AtOnce, cmp.Or(w.AtOnce, spec.AtOnce))
		}
	}
	if spec.Halt != nil {
		s.Halt = *spec.Halt
	}
	return s
}

func newMembership(u *api.HostUpdate, all []*api.Site, fleet api.RolloutSpec, cohorts cohort.Set) (*membership, error) {
	selector, err := metav1.LabelSelectorAsSelector(u.Spec.Selector)
	if err != nil {
		return nil, err
	}
	m := &membership{ID: string(u.UID)}
	var candidates []rollout.Candidate
	for _, site := range all {
		if site.Name != u.Spec.Site && !selector.Matches(labels.Set(site.Labels)) {
			continue
		}
		if why := hostorder.WhySkipped(site, u.Spec.AllowDowntime); why != "" {
			m.Members = append(m.Members, member{Site: site.Name, Result: hostorder.Skipped, Message: why})
			continue
		}
		candidates = append(candidates, rollout.Candidate{
			Name: site.Name, Labels: site.Labels, Cohorts: cohorts.Of(site.Name, site.Labels),
			Away: site.Status.Phase != api.PhaseConnected, Postponed: site.Status.Hold != nil,
		})
	}
	m.Strategy = strategyOf(u.Spec, fleet, len(candidates))
	choices := make([]rollout.Choice, len(m.Strategy.Waves))
	for i, w := range m.Strategy.Waves {
		if w.Cohort != "" && !slices.ContainsFunc(cohorts, func(c cohort.Cohort) bool { return c.Name == w.Cohort }) {
			return nil, fmt.Errorf("wave %d waits for the cohort %s, which does not exist", i+1, w.Cohort)
		}
		choices[i] = rollout.Choice{Cohort: w.Cohort, Percent: w.Percent, Count: w.Count}
		if w.Selector != nil {
			if choices[i].Sites, err = metav1.LabelSelectorAsSelector(w.Selector); err != nil {
				return nil, err
			}
		}
	}
	order, wave := rollout.Assign(choices, candidates, u.Name)
	for _, name := range order {
		m.Members = append(m.Members, member{Site: name, Wave: wave[name]})
	}
	return m, nil
}

// cede gives sites up to a newer update, and keeps their results, because a Site has the status of one update only.
func (m *membership) cede(to *membership, name string, sites map[string]*api.Site) (changed bool) {
	taken := map[string]bool{}
	for _, one := range to.Members {
		taken[one.Site] = one.Result == ""
	}
	for i := range m.Members {
		if one := &m.Members[i]; one.Result == "" && taken[one.Site] {
			one.Result, one.Message, changed = hostorder.Skipped, "host update "+name+" has taken over", true
			if st := sites[one.Site].Status.HostUpdate; st != nil && st.ID == m.ID && hosts.Final(st.State) {
				one.Result, one.Message = st.State, st.Message
			}
		}
	}
	return changed
}
