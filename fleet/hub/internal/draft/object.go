package draft

import (
	"maps"
	"slices"
	"strings"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/repo"
)

// Object returns the Rollout object of the draft.
func (d *Draft) Object(release string) *api.Rollout {
	s := d.Strategy
	out := &api.Rollout{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Rollout"},
		ObjectMeta: metav1.ObjectMeta{Name: release, Labels: map[string]string{history.LabelRelease: release}},
		Spec: api.RolloutSpec{
			Release: release, Apps: d.Apps, AtOnce: s.AtOnce, Waves: wavesOf(s), IgnoreVerdict: s.IgnoreVerdict,
			Halt: api.HaltRule{FailedPercent: s.Halt.FailedPercent, Failures: s.Halt.Failures, MinSites: s.Halt.MinSites},
		},
	}
	if d.Apps != nil {
		out.Name += "-" + d.Apps[0]
	}
	if s.Deadline > 0 {
		out.Spec.ProgressDeadline = &metav1.Duration{Duration: s.Deadline}
	}
	switch d.Inherits {
	case Continued:
		out.Spec.Promote, out.Spec.Override = d.From.Spec.Promote, d.From.Spec.Override
	case Stopped:
		out.Annotations = map[string]string{history.AnnotationInheritsStop: d.From.Name}
		out.Spec.Reason = whyStopped(d.From)
		if d.From.Policy.Undo {
			out.Spec.Undo = d.From.Spec.Undo
		} else {
			out.Spec.Hold = true
		}
	}
	if team := d.Team(); team != "" {
		out.Labels[api.LabelTeam] = team
	}
	if len(d.teamApps) > 0 {
		metav1.SetMetaDataAnnotation(&out.ObjectMeta, history.AnnotationTeamApps, strings.Join(d.teamApps, ","))
	}
	return out
}

// Membership returns the row that lists the draft's sites.
func (d *Draft) Membership() history.Membership {
	m := history.Membership{
		Members: d.members, Waves: make([]int, len(d.Strategy.AllWaves())), Changed: slices.Sorted(maps.Keys(d.changed)),
		Failed: d.knownFailures,
	}
	for _, wave := range d.wave {
		m.Waves[min(wave, len(m.Waves)-1)]++
	}
	if d.Inherits == Continued || d.Inherits == Restarted {
		m.From = append([]string{d.From.Name}, d.From.Predecessors...)
	}
	if d.Inherits == Continued {
		s := d.From.APIStatus()
		for i := range s.Waves { // the new rollout counts its sites itself
			s.Waves[i].SiteCounts = api.SiteCounts{}
		}
		m.Begin = &api.RolloutStatus{Wave: s.Wave, Waves: s.Waves, Forgiven: s.Forgiven}
	}
	return m
}

func wavesOf(s repo.Strategy) (waves []api.Wave) {
	if s.Immediate() {
		return nil
	}
	for _, w := range s.AllWaves() {
		wave := api.Wave{Name: w.Name, Cohort: w.Cohort, Percent: w.Percent, Count: w.Count, AtOnce: w.AtOnce, Approval: w.Approval}
		if w.Sites != "" {
			if selector, err := api.ParseSelector(w.Sites); err == nil {
				wave.Selector = selector
			}
		}
		if w.Bake > 0 {
			wave.Bake = &metav1.Duration{Duration: w.Bake}
		}
		waves = append(waves, wave)
	}
	return waves
}

func sameWaves(s repo.Strategy, r *history.Rollout) bool {
	return apiequality.Semantic.DeepEqual(wavesOf(s), r.Spec.Waves)
}
