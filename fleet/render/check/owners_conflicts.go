package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
)

// conflict is between an object of the pusher and either another owner's object or a team's grant.
type conflict struct {
	mine, theirs use
	grant        *repo.Team
}

// conflictKey leaves out ports and hosts: with variables each site has its own, and one message is enough.
type conflictKey struct {
	mine, theirs *Object
	grant        *repo.Team
	at           string
}

func (c *ownersCheck) checkConflicts() {
	finder := useFinder{newPortCheck(c.Commit), map[*Variant]*variantWeb{}}
	finder.ports.onlyWarnsOf = func(app *repo.App) bool { return c.concerns(app.Team) }
	byCase, byLineup := map[string][]conflict{}, map[string][]conflict{}
	first, sites := map[conflictKey]conflict{}, map[conflictKey][]*Site{}
	var order []conflictKey
	for _, s := range c.Sites {
		key := finder.caseOf(s)
		if _, known := byCase[key]; !known {
			byCase[key] = c.conflictsAmong(s, finder.at(s))
		}
		if _, known := byLineup[s.Lineup]; !known {
			byLineup[s.Lineup] = c.commonObjects(s)
		}
		for _, found := range slices.Concat(byLineup[s.Lineup], byCase[key]) {
			// Owners may share a host on purpose, so only the commits that touch either side hear of the grant.
			if t := found.grant; t != nil && !c.Step.changesAny(s.Name, func(app string) bool {
				return app == found.mine.app.Name || app == team.GuardApp(t.Name)
			}) {
				continue
			}
			k := conflictKey{found.mine.Object, found.theirs.Object, found.grant, strings.Join(found.mine.at, ".")}
			n := len(sites[k])
			if n == 0 {
				first[k], order = found, append(order, k)
			}
			if n == 0 || sites[k][n-1] != s {
				sites[k] = append(sites[k], s)
			}
		}
	}
	for _, k := range order {
		c.report(first[k], sites[k])
	}
}

func (c *ownersCheck) conflictsAmong(s *Site, uses []use) (all []conflict) {
	others := map[slot][]use{}
	for _, u := range uses {
		if at := (slot{u.port.number, u.host}); !c.pushes(u.app) {
			others[at] = append(others[at], u)
		}
	}
	for _, mine := range uses {
		if !c.pushes(mine.app) {
			continue
		}
		before := len(all)
		for _, theirs := range others[slot{mine.port.number, mine.host}] {
			if mine.collides(theirs) && mine.id() != theirs.id() { // commonObjects has the equal names
				all = append(all, conflict{mine: mine, theirs: theirs})
			}
		}
		if c.pusher != nil || len(all) > before {
			continue
		}
		for _, a := range s.Apps {
			if t := a.Variant.App.GuardOf; t != nil && grants(t, mine) {
				all = append(all, conflict{mine: mine, grant: t})
			}
		}
	}
	return all
}

func grants(t *repo.Team, u use) bool {
	return slices.Contains(t.Spec.Ports, u.port.number) || (u.host != "" && team.HasHost(&t.Team, u.host))
}

// commonObjects finds a team's objects that the platform has too. The platform's plan says that the team's app stays.
func (c *ownersCheck) commonObjects(s *Site) (all []conflict) {
	if c.pusher == nil {
		return nil
	}
	others := map[manifest.ID]use{}
	var own []use
	for _, a := range s.Apps {
		for _, o := range a.Variant.Objects {
			if u := (use{Object: o, app: a.Variant.App, at: []string{"metadata", "name"}}); c.pushes(u.app) {
				own = append(own, u)
			} else if u.app.Team == nil {
				others[o.id()] = u
			}
		}
	}
	for _, mine := range own {
		if theirs, common := others[mine.id()]; common {
			all = append(all, conflict{mine: mine, theirs: theirs})
		}
	}
	return all
}

func (c *ownersCheck) report(found conflict, sites []*Site) {
	mine, theirs, where := found.mine, found.theirs, onSites(sites)
	var text, try string
	switch {
	case found.grant != nil && mine.host != "":
		text = fmt.Sprintf("the host %s is also granted to team %s %s, and a longer path of the team would get the requests", mine.host, found.grant.Name, where)
		try = "use another host or narrow teams." + found.grant.Name + ".hosts, unless you share the host on purpose"
	case found.grant != nil:
		text = fmt.Sprintf("%s is also granted to team %s %s, and the team cannot use it there", mine.what(), found.grant.Name, where)
		try = "use another port, or change teams." + found.grant.Name + ".ports"
	case c.pusher == nil:
		text = fmt.Sprintf("%s is also used by %s (%s) %s, and the team loses it", mine.what(), theirs.id(), theirs.File, where)
		try = "use another one, or first let the team move"
	case theirs.app.Team == nil:
		text, try = fmt.Sprintf("%s is also used by the platform %s, and the platform wins", mine.what(), where), "use another one that the team is granted, or ask the platform team to free it"
	default:
		text, try = fmt.Sprintf("%s is also used by another team %s, and the first to arrive keeps it", mine.what(), where), "use another one that the team is granted, or ask the platform team to free it"
	}
	if c.refuses(found) {
		c.refuseOnce(mine.NamedFinding(mine.at, text, try))
		return
	}
	withPlatform := found.grant == nil && (c.pusher == nil || theirs.app.Team == nil)
	if adopted := inAdopted(sites); adopted != "" && withPlatform && (mine.port.number != 0 || mine.host != "") {
		text += "; " + adopted + " the first to arrive keeps it"
	}
	c.warnOf(mine.NamedFinding(mine.at, text, try))
}

// refuses reports whether a team's commit brings a conflict that would also refuse a commit within one repository. What
// the team has released already only gets a warning: the other owner may have come second.
func (c *ownersCheck) refuses(found conflict) bool {
	mine, theirs := found.mine, found.theirs
	switch {
	case c.pusher == nil, mine.host != "":
		return false
	case mine.port.number == 0:
		return !c.Step.released(mine.app.Name, mine.id())
	case isWebObject(mine.Object), isWebObject(theirs.Object):
		return false
	case len(portVariables(mine.Object))+len(portVariables(theirs.Object)) > 0: // a team cannot correct a site's value
		return false
	case theirs.app.Team != nil && grants(c.pusher, mine): // the other team has to move
		return false
	}
	return !c.releasedPort(mine)
}

// releasedPort reports whether any site has been assigned the app with this port.
func (c *ownersCheck) releasedPort(u use) bool {
	seen := map[wire.Digest]bool{"": true}
	for _, bundles := range c.Step.Before {
		digest := bundles[u.app.Name]
		if seen[digest] {
			continue
		}
		seen[digest] = true
		for _, o := range c.Step.variantOf(digest).Objects {
			if o.is("", "Service") && slices.ContainsFunc(claimsOf(o, o.Data), func(old portClaim) bool {
				return old.number == u.port.number && old.protocol == u.port.protocol
			}) {
				return true
			}
		}
	}
	return false
}
