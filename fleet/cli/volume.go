package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

const (
	migrationDir = "apps/volume-migration"
	migrationApp = `description: moves the claims that are local only by default to replicated volumes
strategy:
  halt: {failures: 1}
  progressDeadline: 3h # to copy one site's data
  rollback: hold
`
	migrationOrder = `# Written by ` + "`atoll fleet volume migrate`" + `. Remove the app when every site has had it.
apiVersion: atoll.dev/v1
kind: VolumeMigration
metadata:
  name: atoll
spec:
  orderedAt: %q
`
)

func fleetVolume(s Streams) *cli.Command {
	return &cli.Command{Name: "volume", Usage: "manage the volumes of all sites", Subcommands: []*cli.Command{{
		Name:      "migrate",
		Usage:     "move the claims that are local only by default to replicated volumes, at all sites",
		ArgsUsage: "[DIR]",
		Description: "Pushes the app volume-migration to the fleet's repository, so the move follows the fleet's waves and windows, and\n" +
			"halts at the first site that fails. Each app stops only while its last changes are copied, and the original is kept.\n" +
			"Run it again to retry. With DIR, it only writes the app into that working copy, for you to commit and push.\n\n" +
			"Examples:\n\n   atoll fleet volume migrate --yes\n   atoll fleet volume migrate .",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the push"}, hubKubeconfigFlag()},
		Action: func(c *cli.Context) error {
			switch {
			case c.NArg() > 1:
				return argument.Wrong(remedy.Wrap(errors.New("more than one directory is named"), "flags come first: atoll fleet volume migrate --yes"))
			case c.NArg() == 1:
				if err := writeMigration(c.Args().First()); err != nil {
					return err
				}
				_, err := fmt.Fprintf(s.Err, "Wrote %s. Commit and push it to begin.\n", filepath.Join(c.Args().First(), migrationDir))
				return err
			case !c.Bool("yes"):
				return argument.Wrong(remedy.Wrap(errors.New("this briefly stops every app whose claim is local only by default, at all sites"), "add --yes to confirm"))
			}
			return pushMigration(c, s)
		},
	}}}
}

// writeMigration keeps an app.yaml that exists, because its owner may have narrowed the targets or changed the waves.
func writeMigration(root string) error {
	if _, err := os.Stat(filepath.Join(root, repo.FleetFile)); err != nil {
		return remedy.Wrap(fmt.Errorf("find the fleet's repository: %w", err),
			"name the directory that holds %s; to move one claim, run `sudo atoll volume migrate NAMESPACE/CLAIM` at its site", repo.FleetFile)
	}
	dir := filepath.Join(root, migrationDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	_, err := os.Lstat(filepath.Join(dir, "app.yaml"))
	if errors.Is(err, fs.ErrNotExist) {
		err = writeFile(filepath.Join(dir, "app.yaml"), []byte(migrationApp), 0o644)
	}
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "migration.yaml"), fmt.Appendf(nil, migrationOrder, time.Now().UTC().Format(time.RFC3339)), 0o644)
}

// pushMigration works in a clone of its own, so that nothing else of the user's is pushed along.
func pushMigration(c *cli.Context, s Streams) (err error) {
	remote, err := hubRemote(c)
	if err != nil {
		return err
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	who, err := identify(c.Context, h)
	if err != nil {
		return err
	}
	if _, hosted := h.TeamRepository(c.Context, remote.Repository); !hosted {
		return remedy.Wrap(errors.New("the hub pulls the fleet's repository from another Git host, and takes no pushes"),
			"run `atoll fleet volume migrate DIR` for a working copy of it, then commit and push")
	}
	dir, err := os.MkdirTemp("", "atoll-fleet-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := remote.Clone(c.Context, dir, s.Err); err != nil {
		return err
	}
	if err := writeMigration(dir); err != nil {
		return err
	}
	if err := remote.Publish(c.Context, dir, who.User, "Move local claims to replicated volumes", s.Err); err != nil {
		return err
	}
	_, err = fmt.Fprintln(s.Err, "Next: follow the move with `atoll fleet rollout list`, and run `git pull` in your working copies.")
	return err
}
