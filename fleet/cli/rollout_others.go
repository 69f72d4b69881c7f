package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// withOtherRollouts adds to the answer of an undo or a hold the rollouts of the same release that go on. One rollout
// has the release's name, so users take it for the whole release.
func withOtherRollouts(said, verb string, r *api.Rollout, all []api.Rollout) string {
	if editedSite(r) != "" {
		return said
	}
	if hasNoApps(r) {
		said = "this rollout has changed no site"
	} else if (verb != "undo" && verb != "hold") || r.Name != r.Spec.Release {
		return said
	}
	var others string
	for _, o := range all {
		stopped := o.Spec.Undo != "" || (verb == "hold" && o.Spec.Hold)
		if o.Spec.Release == r.Spec.Release && o.Name != r.Name && o.Status.Totals.Sites > 0 && !stopped {
			others += fmt.Sprintf("\nWarning: this %s does not cover %s; for that, run `atoll fleet rollout %s %s`",
				verb, strings.Join(o.Spec.Apps, ", "), verb, o.Name)
		}
	}
	if others != "" && r.Status.Totals.Sites == 0 {
		said = "this rollout has changed no site"
	}
	return said + others
}

// chooseNewest is the remedy for naming a superseded rollout. all is not empty.
func chooseNewest(all []api.Rollout) string {
	newest := slices.MaxFunc(all, func(a, b api.Rollout) int { return strings.Compare(a.Spec.Release, b.Spec.Release) })
	var names []string
	for _, r := range all {
		if r.Spec.Release == newest.Spec.Release {
			names = append(names, fmt.Sprintf("%s (%s)", r.Name, r.Status.State))
		}
	}
	return "choose a rollout of the newest release: " + strings.Join(names, ", ")
}

// hasNoApps reports whether a rollout only gives sites the release's name.
func hasNoApps(r *api.Rollout) bool { return r.Labels[hubapi.LabelEmptyRelease] != "" }

// editedSite returns the site whose edit is all that a rollout's release changes, or "".
func editedSite(r *api.Rollout) string {
	var change struct {
		Site string `json:"site"`
	}
	_ = json.Unmarshal([]byte(r.Annotations[hubapi.AnnotationChange]), &change) // older hubs write none
	return change.Site
}

func lostAllApps(r *api.Rollout) bool { return len(r.Spec.Apps) > 0 && len(r.OwnApps()) == 0 }

func describeApps(r *api.Rollout) string {
	switch {
	case editedSite(r) != "":
		return "the edit of site " + editedSite(r)
	case hasNoApps(r):
		return "no apps"
	case len(r.Spec.Apps) == 0:
		return "all apps without a rollout of their own"
	}
	return strings.Join(r.Spec.Apps, ", ")
}
