package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/manifest"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

// repositoryCommands are the commands that render a working copy of the fleet repository.
func repositoryCommands(s Streams) []*cli.Command {
	commands := []*cli.Command{fleetPlan(s), fleetDiff(s), fleetRender(s), fleetLock(s), fleetImport(s)}
	for _, command := range commands {
		command.Before = quietLibraries(s)
	}
	return commands
}

func fleetPlan(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "plan",
		Usage:     "check a fleet repository as the hub would, without pushing it",
		ArgsUsage: "[DIR]",
		Description: "Renders every app for every group of sites that the repository declares, and checks kinds, keys, variables and secrets. Every problem is listed with its file and\n" +
			"line, and the exit code is then 3. With --hub the hub makes the plan, for all sites and against what they run. It changes nothing, decrypts nothing and\n" +
			"uses none of its credentials, so the directory may hold an untrusted branch.\n\n" +
			"Examples:\n\n   atoll fleet plan .\n   atoll fleet plan --against ../fleet-before .\n   atoll fleet plan -o json manifests/examples/fleet\n" +
			"   atoll fleet plan --hub -o markdown . >plan.md",
		Flags: hubFlags(
			outputFlag("markdown "+allFormats),
			&cli.StringFlag{Name: "against", Usage: "directory with an earlier state of the repository, to show what changes"},
			fetchFlag(),
			&cli.BoolFlag{Name: "hub", Usage: "send the files to the hub that you are logged in to, and print its plan"},
			&cli.StringFlag{Name: "team", Usage: "with --hub: the directory is the repository of this `TEAM`"},
			&cli.BoolFlag{Name: "trusted", Usage: "with --hub: also check secrets and private sources, as a push does; needs the right to push"},
		),
		Action: func(c *cli.Context) error {
			if err := checkPlanArguments(c); err != nil {
				return argument.Wrong(err)
			}
			folder := cmp.Or(c.Args().First(), ".")
			if c.Bool("hub") {
				return planAtHub(c, s, folder)
			}
			return planFolder(c.Context, s, localRenderer(c), folder, c.String("against"), c.String("output"))
		},
	}
}

func checkPlanArguments(c *cli.Context) error {
	switch output := c.String("output"); {
	case c.Args().Len() > 1:
		return remedy.Wrap(errors.New("more than one folder"), "flags come before the folder: atoll fleet plan -o json .")
	case !slices.Contains([]string{"table", "markdown", "json", "yaml"}, output):
		return remedy.Wrap(fmt.Errorf("there is no output format %q", output), "use table, markdown, json or yaml")
	case c.Bool("hub") && (c.IsSet("against") || c.IsSet("fetch")):
		return remedy.Wrap(errors.New("--against and --fetch are for a local plan"), "leave them out: the hub compares with what sites run")
	case c.IsSet("team") && !c.Bool("hub"):
		return remedy.Wrap(errors.New("only the hub knows what a team may do"), "add --hub")
	case c.Bool("trusted") && !c.Bool("hub"):
		return remedy.Wrap(errors.New("--trusted is for the hub's plan"), "add --hub")
	}
	return nil
}

const localNote = "This plan was made without the hub. It knows only the declared sites, and not their nodes, cohorts or waves.\n" +
	"Encrypted values and images are not checked."

func planFolder(ctx context.Context, s Streams, renderer *render.Renderer, folder, against, output string) error {
	previous := render.Index{}
	var base *render.Result
	if against != "" {
		before, findings, err := checkFolder(ctx, renderer, against, nil, render.Index{})
		switch {
		case err != nil:
			return err
		case len(findings) > 0 && output == "markdown":
			return printRefusal(s, output, "the base of the comparison", against, findings)
		case len(findings) > 0:
			return printFindings(s, "table", against, findings)
		}
		base, previous = before, before.Index()
	}
	result, findings, err := checkFolder(ctx, renderer, folder, nil, previous)
	switch {
	case err != nil:
		return err
	case len(findings) > 0:
		return printRefusal(s, output, "the commit", folder, findings)
	case output == "markdown":
		return printLocalMarkdown(ctx, s, base, result)
	}
	return printAs(s, output, result.Plan, func(w io.Writer) error {
		text := result.Plan.String()
		if result.Plan.Sites == 0 { // an empty table alone reads as if the apps had not been found
			text += "\nNo problems found. The repository declares no site; a push also counts the sites that were added at the hub.\n"
		}
		_, err := fmt.Fprint(w, text)
		return err
	})
}

// printLocalMarkdown prints a plan, with the rendered diff unless base is nil.
func printLocalMarkdown(ctx context.Context, s Streams, base, result *render.Result) error {
	var sides hubapi.PlanManifests
	if base != nil {
		var beforeErr, afterErr error
		sides.Before, beforeErr = base.Views("", "")
		sides.After, afterErr = result.Views("", "")
		if err := errors.Join(beforeErr, afterErr); err != nil {
			return err
		}
	}
	return printWithDiff(ctx, s, result.Plan.Markdown("", localNote), &sides)
}

// printWithDiff compares here and not at the hub, because the diff of an untrusted branch can take quadratic time.
func printWithDiff(ctx context.Context, s Streams, markdown string, sides *hubapi.PlanManifests) error {
	var diff string
	err := interruptible(ctx, func() { diff = manifest.Summary(sides.Before, sides.After) })
	if err != nil {
		return err
	}
	if diff != "" && sides.Release != "" {
		diff = "# compared with " + sides.Release + "\n" + diff
	}
	_, err = fmt.Fprint(s.Out, render.WithDiff(markdown, diff))
	return err
}

// printRefusal is printFindings with Markdown too.
func printRefusal(s Streams, output, subject, folder string, findings repo.Findings) error {
	if output != "markdown" {
		return printFindings(s, output, folder, findings)
	}
	if _, err := fmt.Fprint(s.Out, render.RefusalMarkdown(subject, findings)); err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "%s in %s\n", prose.Count(len(findings), "problem"), folder)
	return term.ErrProblems
}

// renderFolder renders a folder for sites, and those that it declares, or prints what is wrong with it.
func renderFolder(ctx context.Context, s Streams, renderer *render.Renderer, folder string, to []render.Site, previous render.Index, output string) (*render.Result, error) {
	result, findings, err := checkFolder(ctx, renderer, folder, to, previous)
	if len(findings) > 0 {
		return nil, printFindings(s, output, folder, findings)
	}
	return result, err
}

func checkFolder(ctx context.Context, renderer *render.Renderer, folder string, to []render.Site, previous render.Index) (*render.Result, repo.Findings, error) {
	files, err := openFolder(folder)
	if err != nil {
		return nil, nil, err
	}
	var fleet *repo.Fleet
	var result *render.Result
	var findings repo.Findings
	err = interruptible(ctx, func() { fleet, result, findings = renderer.Check(ctx, files, to, previous) })
	if err != nil {
		return nil, nil, err
	}
	if len(findings) == 0 {
		result.Plan.Warnings = append(windowWarnings(fleet, time.Now()), result.Plan.Warnings...)
	}
	return result, findings, nil
}

func openFolder(folder string) (fs.FS, error) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%s is no folder", folder), "name the folder that holds fleet.yaml"))
	}
	return os.DirFS(folder), nil
}

// printFindings returns the error that gives exit code 3.
func printFindings(s Streams, output, folder string, findings repo.Findings) error {
	if output != "table" {
		if err := printAs(s, output, map[string]any{"findings": findings.Sorted()}, nil); err != nil {
			return err
		}
		return term.ErrProblems
	}
	fmt.Fprintln(s.Out, findings)
	fmt.Fprintf(s.Err, "%s in %s\n", prose.Count(len(findings), "problem"), folder)
	return term.ErrProblems
}
