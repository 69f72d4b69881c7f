package cli

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/wire"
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
			"directory. It overwrites nothing, needs no hub and does not run Git.\n\n" +
			"Examples:\n\n   atoll fleet init my-fleet\n   atoll fleet init --schemas .\n   atoll fleet init --renovate .\n" +
			"   atoll fleet init --team loyalty loyalty-apps",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "schemas", Usage: "only add or refresh the schemas in " + scaffold.SchemaDir + "/ of an existing repository"},
			&cli.BoolFlag{Name: "renovate", Usage: "only add " + scaffold.RenovateFile + " to an existing repository, for updates of images and charts"},
			&cli.StringFlag{Name: "team", Usage: "the directory is the repository of this `TEAM`, which holds only apps"},
			&cli.StringFlag{Name: "namespace", Usage: "with --team: the sample app's `NAMESPACE`, by default the team's name"},
		},
		Action: func(c *cli.Context) error {
			if err := checkInitArguments(c); err != nil {
				return argument.Wrong(err)
			}
			dir := cmp.Or(c.Args().First(), ".")
			names, next, err := initDirectory(c, dir)
			if err != nil {
				return err
			}
			for _, name := range names {
				fmt.Fprintln(s.Out, filepath.Join(dir, name))
			}
			if next != "" {
				fmt.Fprintln(s.Err, "Next:", next)
			}
			return nil
		},
	}
}

func checkInitArguments(c *cli.Context) error {
	for _, flag := range []string{"team", "namespace"} {
		if c.IsSet(flag) && !wire.ValidName(c.String(flag)) {
			return remedy.Wrap(fmt.Errorf("%q is not the name of a %s", c.String(flag), flag), "use lower-case letters, digits and dashes")
		}
	}
	switch {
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
