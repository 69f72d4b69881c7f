package cli

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/internal/workcopy"
	"github.com/atollhq/atoll/fleet/repo"
)

const untrustedNote = "Encrypted values were not decrypted, and new images in other registries were not looked up. A push checks both."

// planAtHub renders nothing itself, so an untrusted branch cannot use this machine's credentials either.
func planAtHub(c *cli.Context, s Streams, dir string) error {
	output := c.String("output")
	files, err := openFolder(dir)
	if err != nil {
		return err
	}
	hub, err := connectHub(c)
	if err != nil {
		return err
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
		return err
	}
	if fleet == nil {
		return printRefusal(s, output, "the commit", dir, findings)
	}
	packed, err := workcopy.Pack(fleet.Files)
	if err != nil {
		return err
	}
	plan, err := hub.Plan(c.Context, c.String("team"), hubapi.NewPlan{Files: packed, Trusted: c.Bool("trusted")})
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
		_, err := fmt.Fprint(s.Out, plan.Markdown(plan.Rollout, note))
		return err
	}
	return printAs(s, output, plan, func(w io.Writer) error {
		_, err := fmt.Fprint(w, plan.String(), plan.Rollout)
		if note != "" {
			fmt.Fprintln(s.Err, "\n"+note)
		}
		return err
	})
}
