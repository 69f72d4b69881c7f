package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/gitsetup"
	"github.com/atollhq/atoll/fleet/cli/scaffold"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetInit(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "init",
		Usage:     "create a minimal fleet repository, with JSON Schemas for editors",
		ArgsUsage: "[DIR]",
		Description: "Writes fleet.yaml, a sample app, a file for sites and the schemas into DIR, by default the current\n" +
			"directory. It overwrites nothing and contacts no hub. With --connect, DIR also becomes a Git working copy with the\n" +
			"remote hub, ready for git push. For a hub that already has commits, use `atoll fleet clone`.\n\n" +
			"The app settings turns on the sites' backups. They are encrypted to the key in ~/.config/atoll/owner.txt, which is made\n" +
			"if it is missing.\n\n" +
			"Examples:\n\n   atoll fleet init --connect my-fleet\n   atoll fleet init --schemas .\n   atoll fleet init --renovate .\n" +
			"   atoll fleet init --team loyalty loyalty-apps",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "schemas", Usage: "only add or refresh the schemas in " + scaffold.SchemaDir + "/ of an existing repository"},
			&cli.BoolFlag{Name: "renovate", Usage: "only add " + scaffold.RenovateFile + " to an existing repository, for updates of images and charts"},
			&cli.StringFlag{Name: "team", Usage: "the directory is the repository of this `TEAM`, which holds only apps"},
			&cli.StringFlag{Name: "namespace", Usage: "with --team: the sample app's `NAMESPACE`, by default the team's name"},
			&cli.BoolFlag{Name: "connect", Usage: "set up Git to push to the hub of your login; in a directory with files, do only that"},
			&cli.StringFlag{Name: "backup-recipient", Usage: "encrypt the sites' backups to this age public `KEY`, and make no key"},
			hubKubeconfigFlag(),
		},
		Action: func(c *cli.Context) error {
			if err := checkInitArguments(c); err != nil {
				return argument.Wrong(err)
			}
			dir := cmp.Or(c.Args().First(), ".")
			var remote gitsetup.Remote
			var err error
			if c.Bool("connect") {
				remote, err = hubRemote(c)
			}
			if err != nil {
				return err
			}
			entries, _ := os.ReadDir(dir) // writing the files reports a directory that cannot be used
			if c.Bool("connect") && len(entries) > 0 {
				err = scaffold.CheckRepository(dir, c.String("team"))
				if err != nil {
					return err
				}
				return connectDirectory(c, s, remote, dir)
			}
			names, next, err := initDirectory(c, s, dir)
			if err != nil {
				return err
			}
			for _, name := range names {
				fmt.Fprintln(s.Out, filepath.Join(dir, name))
			}
			if c.Bool("connect") {
				err = connectDirectory(c, s, remote, dir)
			} else if !c.Bool("schemas") && !c.Bool("renovate") && !gitsetup.InWorkingCopy(dir) {
				next += " To set up Git for that, run this command again with --connect."
			}
			if next != "" && err == nil {
				fmt.Fprintln(s.Err, "Next:", next)
			}
			return err
		},
	}
}

func connectDirectory(c *cli.Context, s Streams, remote gitsetup.Remote, dir string) error {
	err := remote.Connect(c.Context, dir)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Err, "The remote hub is %s.\n", remote.URL())
	warnOfCAVariable(s.Err, remote)
	return nil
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
	case c.Bool("connect") && (c.Bool("schemas") || c.Bool("renovate")):
		return remedy.Wrap(errors.New("--connect does not go with --schemas or --renovate"), "run the command once for each")
	case c.NArg() > 1:
		return remedy.Wrap(errors.New("more than one directory is named"), "atoll fleet init my-fleet")
	case c.Bool("schemas") && c.Bool("renovate"):
		return remedy.Wrap(errors.New("--schemas and --renovate each write only their own files"), "run the command once for each")
	case c.IsSet("backup-recipient") && (c.IsSet("team") || c.Bool("schemas") || c.Bool("renovate")):
		return remedy.Wrap(errors.New("--backup-recipient is for a new fleet repository"), "set spec.backups.recipients in the fleet's SiteSettings")
	case c.IsSet("namespace") && (!c.IsSet("team") || c.Bool("schemas") || c.Bool("renovate")):
		return remedy.Wrap(errors.New("--namespace is for the sample app of a team's new repository"), "atoll fleet init --team TEAM --namespace NAMESPACE")
	}
	return nil
}

// initDirectory returns the names of the files that it has written, and the user's next step.
func initDirectory(c *cli.Context, s Streams, dir string) (names []string, next string, err error) {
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
		names, err = scaffold.Init(dir, func() (string, error) { return ownerRecipient(s.Err, c.String("backup-recipient")) })
		next = fmt.Sprintf(addApp, dir)
	}
	return names, next, err
}
