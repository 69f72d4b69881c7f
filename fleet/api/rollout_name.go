package api

import (
	"slices"
	"strings"
)

// SplitRolloutName splits RELEASE or RELEASE-APP. Both results are empty for any other name.
func SplitRolloutName(name string) (release, app string) {
	rest, ok := strings.CutPrefix(name, "r-")
	number, app, _ := strings.Cut(rest, "-")
	if !ok || len(number) < 6 || strings.Trim(number, "0123456789") != "" {
		return "", ""
	}
	return name[:len("r-")+len(number)], app
}

// OwnApps lists the rollout's apps that no newer rollout has taken over.
func (r *Rollout) OwnApps() []string {
	return slices.DeleteFunc(slices.Clone(r.Spec.Apps), func(app string) bool { return r.Status.Replaced[app] != "" })
}
