package cli

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
)

// The hub renders a team's working copy, because the team cannot read the platform's groups, variables and CRDs.

func teamCopyFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "team", Usage: "the directory is the repository of this `TEAM`, which the hub renders"},
		&cli.BoolFlag{Name: "trusted", Usage: "with --team: let the hub use its credentials for private charts and images, as for a push"},
	}
}

func checkTeamCopyFlags(c *cli.Context, isRelease bool) error {
	switch ofTeam := c.String("team") != ""; {
	case ofTeam && isRelease:
		return remedy.Wrap(errors.New("--team is for a directory"), "leave it out: a release shows the apps that you may see")
	case ofTeam && c.IsSet("fetch"):
		return remedy.Wrap(errors.New("--fetch does not apply, because the hub renders a team's repository"), "leave it out")
	case !ofTeam && c.Bool("trusted"):
		return remedy.Wrap(errors.New("--trusted is for a team's repository"), "add --team, or leave it out")
	}
	return nil
}

// checkPlatformCopy tells a team's user about --team, in place of the refusal of a request that is for the platform.
func checkPlatformCopy(dir string) error {
	files, err := openFolder(dir)
	if err != nil {
		return err
	}
	if found, _ := fs.Glob(files, "fleet.y*ml"); len(found) == 0 { // the pattern is valid
		return remedy.Wrap(fmt.Errorf("directory %q has no %s", dir, repo.FleetFile),
			"name the root of the fleet repository or a release, or add --team TEAM in a team's repository")
	}
	return nil
}

// teamCopy returns the apps in a team's working copy and, with diff, those in the newest release.
func (d *differ) teamCopy(dir string, diff bool) (before, after []render.View, err error) {
	plan, err := requestPlan(d.c, dir, &hubapi.ManifestQuery{Site: d.site, App: d.app, Diff: diff})
	if err != nil {
		return nil, nil, err
	}
	if len(plan.Findings) > 0 {
		return nil, nil, printFindings(d.s, d.c.String("output"), dir, plan.Findings)
	}
	if err := plan.Manifests.Err(); err != nil {
		return nil, nil, err
	}
	if plan.Manifests.Regions && d.site == "" {
		fmt.Fprintln(d.s.Err, regionsNote)
	}
	d.heldBack = plan.Manifests.HeldBack
	return plan.Manifests.Before, plan.Manifests.After, nil
}

// teamSides compares a team's working copy with another directory, or else with the newest release.
func (d *differ) teamSides(dir, against string) (before, after []render.View, err error) {
	if against == "" {
		return d.teamCopy(dir, true)
	}
	_, before, err = d.teamCopy(against, false)
	if err == nil {
		_, after, err = d.teamCopy(dir, false)
	}
	return before, after, err
}
