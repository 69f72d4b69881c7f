// Package team defines the boundary around a team's apps: the objects by which a site enforces it, and the same rules as
// checks for a push. The site's Kubernetes has the last word, because variables and charts are completed there.
package team

import "context"

// GuardApp names the platform's generated app that holds a team's namespaces, quota, roles and admission policy. The
// team's apps depend on it.
func GuardApp(team string) string { return "team-" + team }

type contextKey struct{}

// With marks the work under ctx as done for a team's files, so that it uses only the team's credentials and images.
func With(ctx context.Context, team string) context.Context {
	return context.WithValue(ctx, contextKey{}, team)
}

// From returns the team that With has set, or "" for the platform.
func From(ctx context.Context) string {
	team, _ := ctx.Value(contextKey{}).(string)
	return team
}
