package cli

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/workcopy"
	"github.com/atollhq/atoll/internal/remedy"
)

const untrustedNote = "Encrypted values were not decrypted, and new images in other registries were not looked up. A push checks both."

const regionsNote = "The diff covers only the variants of this hub's own sites, and not those of its regions."

// planAtHub renders nothing itself, so an untrusted branch cannot use this machine's credentials either.
func planAtHub(c *cli.Context, s Streams, dir string) error {
	output := c.String("output")
	var manifests *hubapi.ManifestQuery
	if output == "markdown" {
		manifests = &hubapi.ManifestQuery{Diff: true}
	}
	plan, err := requestPlan(c, dir, manifests)
	if err != nil {
		return err
	}
	if len(plan.Findings) > 0 {
		return printRefusal(s, output, "the commit", dir, plan.Findings)
	}
	note := untrustedNote
	if c.Bool("trusted") {
		note = ""
	}
	if output == "markdown" {
		if err := plan.Manifests.Err(); err != nil {
			note += fmt.Sprintf("\nThere is no rendered diff: %v; %s.", err, remedy.Of(err))
			plan.Manifests = &hubapi.PlanManifests{}
		} else if plan.Manifests.Regions {
			note += "\n" + regionsNote
		}
		return printWithDiff(c.Context, s, plan.Markdown(plan.Rollout, note), plan.Manifests)
	}
	return printAs(s, output, plan, func(w io.Writer) error {
		_, err := fmt.Fprint(w, plan.String(), plan.Rollout)
		if note != "" {
			fmt.Fprintln(s.Err, "\n"+note)
		}
		return err
	})
}

// requestPlan sends a working copy to the hub, as the flags --team and --trusted say.
func requestPlan(c *cli.Context, dir string, manifests *hubapi.ManifestQuery) (hubapi.Plan, error) {
	files, err := openFolder(dir)
	if err != nil {
		return hubapi.Plan{}, err
	}
	hub, err := connectHub(c)
	if err != nil {
		return hubapi.Plan{}, err
	}
	var fleet *repo.Fleet
	var findings repo.Findings
	err = interruptible(c.Context, func() {
		fleet, findings = repo.Load(files) // for its view of symbolic links; the hub reports all other findings
		if team := c.String("team"); team != "" {
			fleet, findings = repo.LoadTeam(files, team)
		}
	})
	if err != nil {
		return hubapi.Plan{}, err
	}
	if fleet == nil {
		return hubapi.Plan{Findings: findings}, nil
	}
	packed, err := workcopy.Pack(fleet.Files)
	if err != nil {
		return hubapi.Plan{}, err
	}
	return hub.Plan(c.Context, c.String("team"), hubapi.NewPlan{Files: packed, Trusted: c.Bool("trusted"), Manifests: manifests})
}
