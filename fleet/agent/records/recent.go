package records

import (
	"context"
	"slices"
	"time"
)

// recentFor is how long after its activation a release is a likely cause of new trouble.
const recentFor = time.Hour

// RecentlyChanged returns those of the apps that run a recent release, and the apps that one has removed. A release
// counts for as long as the site still judges it, and not once it is rolled back. On an error it returns what it has.
func RecentlyChanged(ctx context.Context, kv KV, apps []string, now time.Time) (changed []string, err error) {
	probations, err := Probations(ctx, kv)
	if err != nil {
		return nil, err
	}
	for _, p := range probations {
		if !p.RolledBack() && (!p.Passed || now.Sub(p.Since) < recentFor) {
			changed = append(changed, p.App)
		}
	}
	for _, app := range apps {
		t, err := ReadTrial(ctx, kv, app)
		if err != nil {
			return changed, err
		}
		recent := t.Trying != "" || t.Fallback != nil || now.Sub(t.Since) < recentFor
		if recent && t.Bad == "" && !t.Search.Out() && !slices.Contains(changed, app) {
			changed = append(changed, app)
		}
	}
	return changed, nil
}
