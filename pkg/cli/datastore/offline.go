package datastore

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
)

func snapshotCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name: "snapshot", Usage: "save and restore the datastore's contents",
		Subcommands: []*cli.Command{
			{
				Name: "save", Usage: "write a snapshot of a running member to a file", ArgsUsage: "FILE", Flags: clientFlags(),
				Action: func(c *cli.Context) error {
					if c.NArg() != 1 {
						return argument.Wrong(remedy.Wrap(fmt.Errorf("%d words, want a file", c.NArg()), "atoll datastore snapshot save FILE"))
					}
					return saveSnapshot(c, s, c.Args().First())
				},
			},
			{
				Name: "restore", Usage: "create a one-member cluster from a snapshot, in an empty data directory", ArgsUsage: "FILE",
				Description: "The cluster gets a new id and its revision increases by a billion, so that clients of the old cluster list everything again.\n" +
					"Add the other members afterwards.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "data-dir", Value: "atoll-datastore", Usage: "data directory of the new member"},
					&cli.StringFlag{Name: "name", Value: "default", Usage: "name of the new member"},
					&cli.StringFlag{Name: "listen-peer", Value: "127.0.0.1:2380", Usage: "peer address of the new member"},
					&cli.BoolFlag{Name: "peer-tls", Usage: "members use TLS between each other"},
				},
				Action: func(c *cli.Context) error {
					if c.NArg() != 1 {
						return argument.Wrong(remedy.Wrap(fmt.Errorf("%d words, want a file", c.NArg()), "atoll datastore snapshot restore FILE --data-dir %s", c.String("data-dir")))
					}
					peer, err := datastore.ParseURL(c.String("listen-peer"), c.Bool("peer-tls"))
					if err != nil {
						return argument.Wrong(remedy.Wrap(err, "write it like 192.168.1.11:2380"))
					}
					found, err := datastore.Restore(c.Context, c.String("data-dir"), c.Args().First(), c.String("name"), peer)
					if err != nil {
						return err
					}
					fmt.Fprintf(s.Out, "Restored to %s at revision %d.\n", c.String("data-dir"), found)
					return nil
				},
			},
		},
	}
}

func saveSnapshot(c *cli.Context, s Streams, path string) error {
	client, err := connect(c)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(c.Context) // no deadline: a large snapshot over a slow line takes its time
	defer cancel()
	r, err := client.Snapshot(ctx)
	if err != nil {
		return explain(fmt.Errorf("ask for a snapshot: %w", err))
	}
	defer r.Close()
	part, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return remedy.Wrap(err, "choose a directory that can be written to")
	}
	defer os.Remove(part.Name())
	defer part.Close()
	size, err := io.Copy(part, r)
	if err != nil {
		return explain(fmt.Errorf("receive snapshot: %w", err))
	}
	if err := part.Sync(); err != nil {
		return fmt.Errorf("store snapshot: %w", err)
	}
	if err := datastore.CheckSnapshot(c.Context, part.Name()); err != nil {
		return fmt.Errorf("check the snapshot that was received: %w", err)
	}
	if err := os.Rename(part.Name(), path); err != nil {
		return fmt.Errorf("store snapshot: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("store snapshot: %w", err)
	}
	fmt.Fprintf(s.Out, "Saved %s, %d bytes.\n", path, size)
	return nil
}

func recoverCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name: "recover", Usage: "turn the last surviving member into a one-member cluster",
		Description: "Use this when a majority of the members is permanently lost. (On a server of a site, use `atoll member recover`.)\nStop the survivor first. It keeps all its data, " +
			"including entries that the cluster had not committed.\nThe cluster gets a new id: lost members that return are refused and must " +
			"join with empty data directories.\nThe revision increases by a billion, so that clients list everything again.\n\n" +
			"If several members survived, recover only the one with the highest Raft index, as shown by `etcdctl endpoint status`.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data-dir", Value: "atoll-datastore", Usage: "data directory of the survivor"},
			&cli.BoolFlag{Name: "last-survivor", Usage: "confirm that the other members are permanently lost"},
		},
		Action: func(c *cli.Context) error {
			if !c.Bool("last-survivor") {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("the other members would be excluded permanently"), "add --last-survivor if they are lost"))
			}
			// The other servers are looked for first, and told afterwards.
			if err := notOfSite(c.String("data-dir"), "run `atoll member recover --last-survivor --yes`"); err != nil {
				return argument.Wrong(err)
			}
			report, err := datastore.Recover(c.Context, c.String("data-dir"))
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Out, report)
			return nil
		},
	}
}
