package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fetchFlag() cli.Flag {
	return &cli.BoolFlag{Name: "fetch", Value: true, Usage: "download the charts, bases and archives that are not in the cache; --fetch=false makes no request"}
}

// localRenderer renders a working copy for a command that has fetchFlag.
func localRenderer(c *cli.Context) *render.Renderer { return workstationRenderer(c, !c.Bool("fetch")) }

func fleetLock(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "lock",
		Usage:     "pin the charts and kustomize bases that a fleet repository names by reference",
		ArgsUsage: "[DIR]",
		Description: "Resolves every chart, chart dependency, remote base and file URL, and writes its digest to fleet.lock. Commit that file:\n" +
			"the hub refuses a push with a reference that is not pinned. Existing pins are kept, and unused ones are removed.\n\n" +
			"Examples:\n\n   atoll fleet lock\n   atoll fleet lock --update .",
		Flags: []cli.Flag{
			outputFlag(allFormats),
			&cli.StringFlag{Name: "team", Usage: "the directory is the repository of this `TEAM`, which has no fleet.yaml"},
			&cli.BoolFlag{Name: "update", Usage: "resolve all version ranges, branches and tags again"},
			hubKubeconfigFlag(),
		},
		Action: func(c *cli.Context) error {
			if c.Args().Len() > 1 {
				return argument.Wrong(remedy.Wrap(errors.New("more than one directory"), "flags come before the directory: atoll fleet lock --update ."))
			}
			dir := cmp.Or(c.Args().First(), ".")
			if info, err := os.Stat(dir); err != nil || !info.IsDir() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("%s is not a directory", dir), "name the directory that holds fleet.yaml"))
			}
			var locked *render.Locked
			var findings repo.Findings
			err := interruptible(c.Context, func() { locked, findings = lockDirectory(c, dir) })
			if err != nil {
				return err
			}
			if len(findings) > 0 {
				return printFindings(s, c.String("output"), dir, findings)
			}
			file := filepath.Join(dir, render.LockFile)
			summary, err := writeLock(file, locked)
			if err != nil {
				return err
			}
			err = printAs(s, c.String("output"), struct {
				Pins []render.PinChange `json:"pins"`
			}{locked.Pins}, func(w io.Writer) error { return printPins(w, locked.Pins) })
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(s.Err, summary)
			return err
		},
	}
}

func lockDirectory(c *cli.Context, dir string) (*render.Locked, repo.Findings) {
	renderer := workstationRenderer(c, false)
	if team := c.String("team"); team != "" {
		return renderer.LockTeam(c.Context, os.DirFS(dir), team, c.Bool("update"))
	}
	return renderer.Lock(c.Context, os.DirFS(dir), c.Bool("update"))
}

func writeLock(file string, locked *render.Locked) (summary string, err error) {
	old, readErr := os.ReadFile(file)
	switch {
	case len(locked.Pins) == 0 && readErr != nil:
		return "nothing is named by reference, so no " + render.LockFile + " is needed", nil
	case slices.Equal(old, locked.Content):
		return file + " is up to date", nil
	}
	return "wrote " + file + "; commit it", writeFile(file, locked.Content, 0o644)
}

func printPins(w io.Writer, pins []render.PinChange) error {
	for _, pin := range pins {
		to := cmp.Or(pin.Resolved, pin.Digest)
		if _, err := fmt.Fprintf(w, "%-8s %s -> %s\n", pin.Action, pin.Reference, to); err != nil {
			return err
		}
	}
	return nil
}
