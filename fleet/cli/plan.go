package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/remedy"
)

// repositoryCommands are the commands that render a working copy of the fleet repository.
func repositoryCommands(s Streams) []*cli.Command {
	return []*cli.Command{fleetPlan(s), fleetDiff(s), fleetLock(s)}
}

func fleetPlan(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "plan",
		Usage:     "check a fleet repository as the hub would, without pushing it",
		ArgsUsage: "[DIR]",
		Description: "Renders every app for every group of sites that the repository declares, and checks kinds, keys, variables and secrets. Every problem is listed with its file and\n" +
			"line, and the exit code is then 3. `git push -o plan` asks the hub instead, which also knows the sites that are not in the repository.\n\n" +
			"Examples:\n\n   atoll fleet plan .\n   atoll fleet plan --against ../fleet-before .\n   atoll fleet plan -o json manifests/examples/fleet",
		Flags: []cli.Flag{
			outputFlag("table, json or yaml"),
			&cli.StringFlag{Name: "against", Usage: "directory with an earlier state of the repository, to show what changes"},
			fetchFlag(),
		},
		Action: func(c *cli.Context) error {
			if c.Args().Len() > 1 {
				return argument.Wrong(remedy.Wrap(errors.New("more than one folder"), "flags come before the folder: atoll fleet plan -o json ."))
			}
			folder := cmp.Or(c.Args().First(), ".")
			return planFolder(c.Context, s, localRenderer(c), folder, c.String("against"), c.String("output"))
		},
	}
}

func planFolder(ctx context.Context, s Streams, renderer *render.Renderer, folder, against, output string) error {
	previous := render.Index{}
	if against != "" {
		before, err := renderFolder(ctx, s, renderer, against, nil, render.Index{}, "table")
		if err != nil {
			return err
		}
		previous = before.Index()
	}
	result, err := renderFolder(ctx, s, renderer, folder, nil, previous, output)
	if err != nil {
		return err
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

// renderFolder renders a folder for sites, and those that it declares, or prints what is wrong with it.
func renderFolder(ctx context.Context, s Streams, renderer *render.Renderer, folder string, to []render.Site, previous render.Index, output string) (*render.Result, error) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%s is no folder", folder), "name the folder that holds fleet.yaml"))
	}
	fleet, result, findings := renderer.Check(ctx, os.DirFS(folder), to, previous)
	if len(findings) == 0 {
		result.Plan.Warnings = append(windowWarnings(fleet, time.Now()), result.Plan.Warnings...)
		return result, nil
	}
	return nil, printFindings(s, output, folder, findings)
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
