package source

import (
	"github.com/atollhq/atoll/fleet/hub/route"
)

// Routes returns the repositories and the webhooks.
func (s *Sources) Routes() []route.Route {
	return []route.Route{{
		Pattern: "/git/", Summary: "Fetch and push with Git's smart HTTP protocol",
		Caller: route.Delegated("a permission on `sources/git`, or a role in the repository's team"),
		Scope:  route.OpensAll, Leader: true,
		Handler: route.Raw(s.server.ServeHTTP),
	}, {
		Pattern: "/v1/webhooks/", Summary: "Make the hub pull the Source that the path names",
		Caller: route.Peer("a Git host, by the webhook's secret"), Leader: true,
		Handler: route.Raw(s.puller.Handler().ServeHTTP),
	}}
}
