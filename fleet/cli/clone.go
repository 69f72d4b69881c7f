package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetClone(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "clone",
		Usage:     "clone the fleet's or a team's repository, ready for git push",
		ArgsUsage: "[DIR]",
		Description: "DIR is the repository's name by default. Git gets the hub's CA and your token from your login,\n" +
			"so the working copy holds no secret. The remote is named hub.\n\n" +
			"Examples:\n\n   atoll fleet clone\n   atoll fleet clone --team loyalty loyalty-apps",
		Flags: []cli.Flag{&cli.StringFlag{Name: "team", Usage: "clone the repository of this `TEAM`"}, hubKubeconfigFlag()},
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return argument.Wrong(remedy.Wrap(errors.New("more than one directory is named"), "put a path with spaces in quotes"))
			}
			if err := checkNameFlags(c, "team"); err != nil {
				return argument.Wrong(err)
			}
			remote, err := hubRemote(c)
			if err != nil {
				return err
			}
			dir := cmp.Or(c.Args().First(), remote.Repository)
			if err := checkCloneTarget(dir); err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			if err := checkCloneable(c, h, remote.Repository); err != nil {
				return err
			}
			if err := remote.Clone(c.Context, dir, s.Err); err != nil {
				return err
			}
			warnOfCAVariable(s.Err, remote)
			return nil
		},
	}
}

func checkCloneTarget(dir string) error {
	entries, err := os.ReadDir(dir)
	switch {
	case len(entries) > 0:
		return remedy.Wrap(fmt.Errorf("directory %q is not empty", dir),
			"name a new directory, or give an existing one the hub as a remote with `atoll fleet init --connect DIR`")
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return remedy.Wrap(err, "name a new directory")
	}
	return nil
}

// checkCloneable finds the usual causes of a failed clone, which Git would report only as an HTTP status.
func checkCloneable(c *cli.Context, h *hubclient.Client, repository string) error {
	who, err := identify(c.Context, h)
	if err != nil {
		return err
	}
	if !c.IsSet("team") && len(who.Teams) > 0 && len(who.Roles)+len(who.HubRoles) == 0 {
		return remedy.Wrap(fmt.Errorf("%s may clone only a team's repository", who.User), "atoll fleet clone --team %s", who.Teams[0].Team)
	}
	if _, hosted := h.TeamRepository(c.Context, repository); !hosted {
		return remedy.Wrap(fmt.Errorf("the hub pulls the repository %s from another Git host, and takes no pushes", repository),
			"clone from that host with git")
	}
	return nil
}
