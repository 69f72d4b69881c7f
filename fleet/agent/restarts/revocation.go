package restarts

import (
	"context"
	"slices"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// grants lists what a guard gives to its team. For an app that a team owns, it lists that team's namespaces, because
// the app is removed with them.
func (m *Monitor) grants(app, owner string) []string {
	if owner != "" {
		app = team.GuardApp(owner)
	}
	t, _ := team.Guarded(m.bundle(app).Objects...) // the guard's own status has the error
	if t != nil && owner != "" {
		t.Spec.Hosts, t.Spec.Ports = nil, nil
	}
	return team.Grants(t)
}

// revokes reports whether the app's push takes a namespace, a host or a port from a team. A rollback covers the whole
// push and would give it back, so such a push only puts the site at risk.
func (m *Monitor) revokes(ctx context.Context, app string, before *baseline) (bool, error) {
	changes, err := records.Probations(ctx, m.cfg.KV)
	if err != nil {
		return false, err
	}
	own := slices.IndexFunc(changes, func(p *records.Probation) bool { return p.App == app })
	for _, p := range changes {
		b, err := m.readBaseline(ctx, p.App)
		if err != nil {
			return false, err
		}
		// A guard that came with the app and has changed again since would go back with the app too.
		samePush := own >= 0 && p.Group == changes[own].Group
		if b == nil || b.Team != before.Team || (!samePush && !b.At.Equal(before.At)) {
			continue
		}
		if team.Revokes(b.Grants, m.grants(p.App, b.Team)) {
			return true, nil
		}
	}
	return false, nil
}
