package draft

import (
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// Object returns the Rollout object of the draft.
func (d *Draft) Object(release string) *api.Rollout {
	out := &api.Rollout{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Rollout"},
		ObjectMeta: metav1.ObjectMeta{
			Name: d.name(release), Labels: map[string]string{assignment.LabelRelease: release},
			Annotations: map[string]string{assignment.AnnotationChange: d.change.Encode()},
		},
		Spec: d.spec,
	}
	out.Spec.Release, out.Spec.Apps = release, d.Apps
	if len(d.Apps) == 0 {
		out.Labels[assignment.LabelEmptyRelease] = release
	}
	if d.Repeats != nil {
		out.Annotations[assignment.AnnotationRepeats], out.Spec.Reason = d.Repeats.Name, whyStopped(d.Repeats, d.stop)
		if d.stop == assignment.Undone {
			out.Spec.Undo, _ = d.change.Targets()
		}
		out.Spec.Hold = out.Spec.Undo == ""
	}
	if team := d.Team(); team != "" {
		out.Labels[api.LabelTeam] = team
	}
	return out
}

func (d *Draft) name(release string) string {
	if d.main {
		return release
	}
	return release + "-" + d.Apps[0]
}

// SpecOf returns the fields of a rollout's spec that a strategy decides.
func SpecOf(s repo.Strategy) api.RolloutSpec {
	spec := api.RolloutSpec{
		AtOnce: s.AtOnce, Waves: wavesOf(s), IgnoreVerdict: s.IgnoreVerdict,
		Halt: api.HaltRule{FailedPercent: s.Halt.FailedPercent, Failures: s.Halt.Failures, MinSites: s.Halt.MinSites},
	}
	if s.Deadline > 0 {
		spec.ProgressDeadline = &metav1.Duration{Duration: s.Deadline}
	}
	return spec
}

// Membership returns the row that lists the draft's sites.
func (d *Draft) Membership() assignment.Membership {
	m := assignment.Membership{
		Members: d.members, Waves: make([]int, len(d.Strategy.AllWaves())), Changed: slices.Concat(d.Apps, d.assessed),
		Failed: d.knownFailures,
	}
	for _, wave := range d.wave {
		m.Waves[min(wave, len(m.Waves)-1)]++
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

func sameWaves(s repo.Strategy, r *assignment.Rollout) bool {
	return apiequality.Semantic.DeepEqual(wavesOrNone(s), r.Spec.Waves)
}
