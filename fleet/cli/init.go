package cli

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/internal/gitsetup"
	"github.com/atollhq/atoll/fleet/cli/internal/scaffold"
	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/remedy"
)

func fleetInit(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "init",
		Usage:     "create a minimal fleet repository, with JSON Schemas for editors",
		ArgsUsage: "[DIR]",
		Description: "Writes fleet.yaml, a sample app, a file for sites and the schemas into DIR, by default the current\n" +
			"directory. It overwrites nothing and contacts no hub. If you are logged in and DIR is in no Git working copy, DIR\n" +
			"becomes one, with the remote hub, ready for git push. For a hub that already has commits, use `atoll fleet clone`.\n\n" +
			"Examples:\n\n   atoll fleet init my-fleet\n   atoll fleet init --connect .\n   atoll fleet init --schemas .\n   atoll fleet init --renovate .\n" +
			"   atoll fleet init --team loyalty loyalty-apps",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "schemas", Usage: "only add or refresh the schemas in " + scaffold.SchemaDir + "/ of an existing repository"},
			&cli.BoolFlag{Name: "renovate", Usage: "only add " + scaffold.RenovateFile + " to an existing repository, for updates of images and charts"},
			&cli.StringFlag{Name: "team", Usage: "the directory is the repository of this `TEAM`, which holds only apps"},
			&cli.StringFlag{Name: "namespace", Usage: "with --team: the sample app's `NAMESPACE`, by default the team's name"},
			&cli.BoolFlag{Name: "connect", Usage: "only set up Git in an existing repository, to push to the hub of your login"},
			&cli.BoolFlag{Name: "no-git", Usage: "only write the files"},
			hubKubeconfigFlag(),
		},
		Action: func(c *cli.Context) error {
			if err := checkInitArguments(c); err != nil {
				return argument.Wrong(err)
			}
			dir := cmp.Or(c.Args().First(), ".")
			if c.Bool("connect") {
				if err := scaffold.CheckRepository(dir, c.String("team")); err != nil {
					return err
				}
				return connectDirectory(c, s, dir)
			}
			names, next, err := initDirectory(c, dir)
			if err != nil {
				return err
			}
			for _, name := range names {
				fmt.Fprintln(s.Out, filepath.Join(dir, name))
			}
			if !c.Bool("schemas") && !c.Bool("renovate") && !c.Bool("no-git") {
				connectNewDirectory(c, s, dir)
			}
			if next != "" {
				fmt.Fprintln(s.Err, "Next:", next)
			}
			return nil
		},
	}
}

func connectDirectory(c *cli.Context, s Streams, dir string) error {
	remote, err := hubRemote(c)
	if err != nil {
		return err
	}
	if err := remote.Connect(c.Context, dir); err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "The remote hub is %s.\n", remote.URL())
	warnOfCAVariable(s.Err, remote)
	return nil
}

// connectNewDirectory cannot fail, because the files are of use without Git, a login or a hub.
func connectNewDirectory(c *cli.Context, s Streams, dir string) {
	if gitsetup.InWorkingCopy(dir) {
		fmt.Fprintln(s.Err, "The directory is already in a Git working copy, whose settings are unchanged.")
		return
	}
	if err := connectDirectory(c, s, dir); err != nil {
		flags := "--connect"
		if c.IsSet("team") {
			flags += " --team " + c.String("team")
		}
		fmt.Fprintf(s.Err, "Git is not set up: %v. With Git and a login, run `atoll fleet init %s` in the directory.\n", err, flags)
	}
}

func checkNameFlags(c *cli.Context, flags ...string) error {
	for _, flag := range flags {
		if c.IsSet(flag) && !wire.ValidName(c.String(flag)) {
			return remedy.Wrap(fmt.Errorf("%q is not the name of a %s", c.String(flag), flag), "use lower-case letters, digits and dashes")
		}
	}
	return nil
}

func checkInitArguments(c *cli.Context) error {
	if err := checkNameFlags(c, "team", "namespace"); err != nil {
		return err
	}
	switch {
	case c.Bool("connect") && (c.Bool("schemas") || c.Bool("renovate") || c.Bool("no-git") || c.IsSet("namespace")):
		return remedy.Wrap(errors.New("--connect only sets up Git"), "combine it with no other flag than --team")
	case c.NArg() > 1:
		return remedy.Wrap(errors.New("more than one directory is named"), "atoll fleet init my-fleet")
	case c.Bool("schemas") && c.Bool("renovate"):
		return remedy.Wrap(errors.New("--schemas and --renovate each write only their own files"), "run the command once for each")
	case c.IsSet("namespace") && (!c.IsSet("team") || c.Bool("schemas") || c.Bool("renovate")):
		return remedy.Wrap(errors.New("--namespace is for the sample app of a team's new repository"), "atoll fleet init --team TEAM --namespace NAMESPACE")
	}
	return nil
}

// initDirectory returns the names of the files that it has written, and the user's next step.
func initDirectory(c *cli.Context, dir string) (names []string, next string, err error) {
	const addApp = "add your app under apps/, check it with `atoll fleet plan %s`, commit, and push to the hub."
	switch team := c.String("team"); {
	case c.Bool("schemas"):
		names, err = scaffold.WriteSchemas(dir, team)
	case c.Bool("renovate"):
		names, err = scaffold.WriteRenovate(dir, team)
		next = "commit the file, and list `atoll fleet lock` in the allowedCommands of your Renovate installation."
	case team != "":
		names, err = scaffold.InitTeam(dir, team, cmp.Or(c.String("namespace"), team))
		next = fmt.Sprintf(addApp, "--hub --team "+team+" "+dir)
	default:
		names, err = scaffold.Init(dir)
		next = fmt.Sprintf(addApp, dir)
	}
	return names, next, err
}
