package check

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// Run runs the checks of a stage other than Objects.
func (c *Commit) Run(stage Stage) {
	for _, row := range commitChecks {
		if row.stage == stage {
			row.run(c)
		}
	}
}

// Guesses are the values in an object that the hub does not know: secrets, and variables for which a sample stands in.
// A check must not blame the author for those.
type Guesses struct {
	At func(schema.Problem) bool // the problem is with a guess
	In func(schema.Problem) bool // the problem is with a guess, or with something that holds one
}

type objectCheck func(c *Commit, o *Object, filled wire.Manifest, g Guesses) []schema.Problem

func onlyWarns(warn func(*Commit, *Object, wire.Manifest, Guesses)) objectCheck {
	return func(c *Commit, o *Object, filled wire.Manifest, g Guesses) []schema.Problem {
		warn(c, o, filled, g)
		return nil
	}
}

// RunOnObject runs the checks of the stage Objects. filled is the object with values in place of its variables. The
// renderer calls this once with sample values, and again with the values of sites.
func (c *Commit) RunOnObject(o *Object, filled wire.Manifest, g Guesses) (problems []schema.Problem) {
	for _, run := range objectChecks {
		problems = append(problems, run(c, o, filled, g)...)
	}
	return problems
}

type lineupCheck struct {
	run func(*Site, []placed)
	// atAdopted is set if the check also holds for a cluster that atoll does not run. Most checks are about atoll's own
	// defaults and components.
	atAdopted bool
}

// placed is an object of an app at a site.
type placed struct {
	*Object
	at SiteApp
}

func (c *Commit) checkEachSite() {
	ofSite, ofLineup := siteChecks(c), lineupChecks(c)
	checked := map[string]bool{}
	for _, s := range c.sitesOrFirst() {
		for _, run := range ofSite {
			run(s)
		}
		key := fmt.Sprint(s.Lineup, s.Nodes == 1, s.Adopted)
		if checked[key] {
			continue
		}
		checked[key] = true
		var objects []placed
		for _, a := range s.Apps {
			for _, o := range a.Variant.Objects {
				objects = append(objects, placed{o, a})
			}
		}
		for _, row := range ofLineup {
			if row.atAdopted || !s.Adopted {
				row.run(s, objects)
			}
		}
	}
}

// RunAcrossOwners checks the commit of pusher, which is nil for the platform. c has the apps of all owners, and a Step.
// alone is the commit with only the pusher's apps, after its own checks, or nil.
func (c *Commit) RunAcrossOwners(pusher *repo.Team, alone *Commit) {
	owners := &ownersCheck{Commit: c, pusher: pusher}
	if alone != nil {
		owners.alone = alone.shortfalls
	}
	for _, run := range ownersChecks {
		run(owners)
	}
}
