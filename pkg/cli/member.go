package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/cli/volume"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/status"
)

const memberWithin = 15 * time.Second

func memberCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "member",
		Usage:       "list, remove and recover the servers of this site",
		Subcommands: []*cli.Command{memberList(s), memberRemove(s), memberRecover(s), memberRejoin(s)},
	}
}

// datastoreClient connects to the running datastore of this server.
func datastoreClient() (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + node.DatastoreSocket}, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// siteServers asks the running server who belongs to the site.
func siteServers(ctx context.Context) ([]status.Server, error) {
	report, err := status.Ask(ctx, node.StatusSocket)
	if err != nil {
		return nil, err
	}
	if len(report.Servers) == 0 {
		return nil, remedy.Wrap(errors.New("this machine does not know the servers of its site"), "run this on a server of the site; if this is one, `atoll status` shows what it is waiting for")
	}
	return report.Servers, nil
}

func memberList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list the servers of this site",
		Description: "Example:\n\n   sudo atoll member list",
		Flags:       []cli.Flag{cmdline.Output("json")},
		Action: func(c *cli.Context) error {
			ctx, cancel := context.WithTimeout(c.Context, memberWithin)
			defer cancel()
			views, err := siteServers(ctx)
			if err != nil {
				return err
			}
			if c.String("output") == "json" {
				out := json.NewEncoder(s.Out)
				out.SetIndent("", "  ")
				return out.Encode(views)
			}
			tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(tw, "NAME\tID\tROLE\tVERSION\tSTATE")
			for _, v := range views {
				var notes []string
				for _, n := range []struct {
					yes  bool
					text string
				}{{v.Here, "this node"}, {v.Leader, "leader"}, {v.State == "silent", "silent"}} {
					if n.yes {
						notes = append(notes, n.text)
					}
				}
				printable.Rowf(tw, "%s\t%s\t%s\t%s\t%s\n", v.Name, identity.Short(v.Box), v.Role, v.Version, strings.Join(notes, ", "))
			}
			return tw.Flush()
		},
	}
}

func memberRemove(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "remove",
		Usage:       "remove a server from this site; its Node object is deleted and its pods move to other nodes",
		ArgsUsage:   "NAME",
		Description: "A dead server is removed automatically when a blank replacement joins, or after a day. This command removes it now.\nA removed server joins again as a new node when it is started.\n\nExample:\n\n   sudo atoll member remove n3 --yes",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "yes", Usage: "confirm the change"},
			&cli.BoolFlag{Name: "abandon-volumes", Usage: "proceed although no other server has a current copy of a replicated volume"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return argument.Wrong(remedy.Wrap(errors.New("name one server"), "`atoll member list` shows them"))
			}
			ctx, cancel := context.WithTimeout(c.Context, memberWithin)
			defer cancel()
			views, err := siteServers(ctx)
			if err != nil {
				return err
			}
			var volumes []api.Volume
			if !c.Bool("abandon-volumes") {
				if volumes, err = replicatedVolumes(s).Known(ctx); err != nil {
					return err
				}
			}
			return removeMember(ctx, s, views, volumes, c.Args().First(), c.Bool("yes"))
		},
	}
}

func removeMember(ctx context.Context, s Streams, views []status.Server, volumes []api.Volume, name string, yes bool) error {
	var found *status.Server
	voters, alive := 0, 0
	for i, v := range views {
		if v.Name == name || (len(name) >= 6 && (strings.HasPrefix(v.Box, name) || v.ID == name)) {
			if found != nil {
				return remedy.Wrap(fmt.Errorf("%s fits more than one server", name), "give a prefix of its ID, as `atoll member list` shows it")
			}
			found = &views[i]
		}
	}
	if found == nil {
		return remedy.Wrap(fmt.Errorf("no server of this site is called %s", name), "`atoll member list` shows them")
	}
	for _, v := range views {
		if v.Role == "voter" && v.ID != found.ID {
			voters++
			if v.State != "silent" { // what this server does not know, the leader does, and refuses
				alive++
			}
		}
	}
	if found.Role == "voter" {
		fmt.Fprintf(s.Err, "Without %s: %d of %d voters alive, %d needed.\n", found.Name, alive, voters, voters/2+1)
		if alive < voters/2+1 {
			return remedy.Wrap(fmt.Errorf("without %s the site would have no quorum", found.Name), "switch the other servers on first; if they are lost for good, see `atoll member recover --help`")
		}
	}
	if err := volume.CheckRemoval(volumes, found.Name); err != nil {
		return err
	}
	if !yes {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%s would be removed: its copy of the site's data becomes unusable, and its pods stop", found.Name), "add --yes to do it"))
	}
	var id uint64
	if _, err := fmt.Sscanf(found.ID, "%x", &id); err != nil {
		return err
	}
	client, err := datastoreClient()
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := client.MemberRemove(ctx, id); err != nil {
		return fmt.Errorf("remove %s: %w", found.Name, err)
	}
	fmt.Fprintf(s.Err, "%s was removed from the site.\n", found.Name)
	return nil
}

func memberRecover(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "recover",
		Usage: "restore quorum from the last surviving server, when the majority is permanently lost",
		Description: "Run this on exactly one surviving server, with --restart or with `atoll server` stopped. That server keeps all its data; changes that only\n" +
			"the lost servers had are gone, and the command says from when on. The command first searches for the other servers. It changes nothing if enough for a quorum\nanswer (check the network instead), " +
			"or if one with newer data answers (run it on that server).\n" +
			"Servers that return later join as new nodes. One that holds data which the survivor lacks reports that and waits for you.\n" +
			"Replicated volumes go on with this server's copy, unless it is known to be behind. If a backup is newer than the copy,\n" +
			"`atoll status` names it, and backups pause until you run `atoll backup choose`.\n\n" +
			"Examples:\n\n   sudo atoll member recover --dry-run\n   sudo atoll member recover --last-survivor --yes --restart\n   " + config.InstalledService(config.ServiceFile).WhileStopped("atoll member recover --last-survivor --yes"),
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "last-survivor", Usage: "confirm that this server is the only one left"},
			&cli.BoolFlag{Name: "leave-living", Usage: "proceed although other servers of the site answer; the result is two separate sites"},
			&cli.BoolFlag{Name: "restart", Usage: "let the running atoll restart itself and recover; safe in a remote shell"},
			cmdline.DryRun("only say what would be lost"),
			&cli.BoolFlag{Name: "yes", Usage: "confirm the change"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			if c.Bool("dry-run") {
				return previewRecovery(c.Context, s, dir)
			}
			if !c.Bool("last-survivor") || !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("this server would continue without the others: changes that only they have are lost, and they join as new nodes if they return"),
					"if no majority of the servers can be switched on again, run `atoll member recover --last-survivor --yes`"))
			}
			if c.Bool("restart") {
				return recoverByRestart(c, s)
			}
			said, err := node.RecoverSurvivor(c.Context, dir, c.Bool("leave-living"))
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Err, said)
			return nil
		},
	}
}

func memberRejoin(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "rejoin",
		Usage: "discard this server's datastore cluster and join the other one, when `atoll status` reports a split brain",
		Description: "A split brain arises when a server was recovered as the last survivor while others were alive, or when servers return after\n" +
			"the site was restored from a snapshot. Decide which side's data to keep. Stop `atoll server` on all servers of the other side\n" +
			"and run this on each. They join as new nodes: their pods stop, and their old data is moved aside on their disks.\n" +
			"A used machine from another site with the same token joins this site in the same way.\n\n" +
			"Example:\n\n   " + config.InstalledService(config.ServiceFile).WhileStopped("atoll member rejoin --yes"),
		Flags: append([]cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "confirm the change"}}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("this server would join the other datastore cluster: changes that only its own cluster has are dropped from the site"), "add --yes to do it"))
			}
			said, err := node.Rejoin(c.Context, dir)
			if err != nil {
				return err
			}
			fmt.Fprintln(s.Err, said)
			return nil
		},
	}
}
