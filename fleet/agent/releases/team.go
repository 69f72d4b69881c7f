package releases

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

// TeamOf returns a team's bounds from its assigned guard, or else from its active one. It is nil for a revoked team.
func TeamOf(d *depot.Depot, name string) *api.Team {
	for _, document := range []*wire.Desired{d.Assigned(), d.Current()} {
		if a, ok := depot.ByName(document)[team.GuardApp(name)]; ok {
			if b, err := d.Bundle(a.Bundle); err == nil && b.Team == "" {
				t, _ := team.Guarded(b.Objects...) // the guard's own status has the error
				return t
			}
		}
	}
	return nil
}

// guestGuard makes a guard again for a guest's namespaces and hosts, because renaming cannot reach into the policy's
// expressions. It returns nil unless the objects are those of a guest's guard.
func guestGuard(c *cluster.Cluster, objects []wire.Manifest) ([]wire.Manifest, error) {
	if c.Guest == nil || c.Team != "" {
		return nil, nil
	}
	t, err := team.Guarded(objects...)
	if t == nil {
		return nil, err
	}
	t.Name = c.TeamName(t.Name)
	for i, namespace := range t.Spec.Namespaces {
		t.Spec.Namespaces[i] = c.Guest.Namespace(namespace)
		if team.HasOwnHosts(t) { // hosts keep the namespace's name from home
			t.Spec.Hosts = append(t.Spec.Hosts, "*."+namespace+"."+appcert.Zone(c.Guest.Site))
		}
	}
	hosts := slices.Clone(t.Spec.Hosts)
	for old, renamed := range c.Guest.Hosts {
		if renamed != "" && team.HasHost(t, old) {
			hosts = append(hosts, renamed)
		}
	}
	t.Spec.Hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	return team.Objects(t)
}

// checkChartNamespace keeps a team from naming another app's Helm release, whose generated passwords its chart would get.
func checkChartNamespace(ctx context.Context, c *cluster.Cluster, chart *wire.Chart) error {
	if c.Team == "" {
		return nil
	}
	if _, err := c.Get(ctx, corev1.SchemeGroupVersion.WithKind("Secret"), c.Guest.Namespace(chart.Namespace), team.ProbeName); err != nil {
		return fmt.Errorf("the chart's namespace: %w", err)
	}
	return nil
}
