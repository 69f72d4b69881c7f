package cli

import (
	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/security/appcerts"
)

// certificateHub lets the site ask for its intermediate CA over the agent's channel.
func certificateHub(a *agent.Agent, keeper *enrol.Keeper) appcerts.Hub {
	return appcerts.Hub{Transport: a, URL: channel.BaseURL, Session: func() (appcerts.Session, bool) {
		id, _ := keeper.Identity()
		leaf, err := id.Leaf()
		link := a.Status().Channel
		if err != nil || link == nil {
			return appcerts.Session{}, false
		}
		return appcerts.Session{Site: id.Site, Identity: enrol.KeyHashOf(leaf), Since: link.Since}, a.Online()
	}}
}
