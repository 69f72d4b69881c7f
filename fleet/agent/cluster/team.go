package cluster

import (
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
)

// As returns the client for an app's content: one that impersonates the app's team, or the site's own if the app has no
// team. As makes no request, and all clients share their connections.
func (c *Cluster) As(teamName, app string) (*Cluster, error) {
	site := c.Site()
	if teamName == "" {
		return site, nil
	}
	cfg := rest.CopyConfig(site.Config)
	cfg.Impersonate = rest.ImpersonationConfig{UserName: team.User(c.TeamName(teamName)), Groups: []string{team.AppGroup(app)}}
	as, err := connect(cfg, site.Mapper)
	if err != nil {
		return nil, err
	}
	as.Guest, as.Adopted, as.Team, as.site = site.Guest, site.Adopted, c.TeamName(teamName), site
	return as, nil
}

// Site returns the client with the agent's own rights. It is for the agent's records and for facts about the site, never
// for writing what an app's author has supplied.
func (c *Cluster) Site() *Cluster {
	if c.site != nil {
		return c.site
	}
	return c
}

// TeamName returns a team's name at this site. A guest's team gets a name that no team can have, because the host may
// have the same team with other bounds. The name has to fit into a label.
func (c *Cluster) TeamName(name string) string {
	if c.Guest == nil {
		return name
	}
	return name + "." + wire.DigestOf([]byte(c.Guest.Site)).Hex()[:12]
}
