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

	"github.com/atollhq/atoll/pkg/argument"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/remedy"
	"github.com/atollhq/atoll/pkg/status"
)

const memberWithin = 15 * time.Second

func memberCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "member",
		Usage:       "look at and change the servers of this site",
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
		return nil, remedy.Wrap(errors.New("this machine does not know the servers of its site"), "run this on a server of the site; if this is one, `atoll status` tells what it waits for")
	}
	return report.Servers, nil
}

func memberList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list the servers of this site",
		Description: "Example:\n\n   sudo atoll member list",
		Flags:       []cli.Flag{outputFlag("table or json")},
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
			fmt.Fprintln(tw, "NAME\tBOX\tROLE\tVERSION\tSTATE")
			for _, v := range views {
				var notes []string
				for _, n := range []struct {
					yes  bool
					text string
				}{{v.Here, "this box"}, {v.Leader, "leads"}, {v.State == "silent", "silent"}} {
					if n.yes {
						notes = append(notes, n.text)
					}
				}
				fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", v.Name, identity.Short(v.Box), v.Role, v.Version, strings.Join(notes, ", "))
			}
			return tw.Flush()
		},
	}
}

func memberRemove(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "remove",
		Usage:       "put a server out of this site; its pods run elsewhere, its node object goes",
		ArgsUsage:   "NAME",
		Description: "A server that is dead is put out by itself once a blank box has come for it, or after a day. This is for doing it by hand.\nThe box that was put out joins again as a new one when it is started.\n\nExample:\n\n   sudo atoll member remove n3 --yes",
		Flags:       []cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "do it without asking"}},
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
			return removeMember(ctx, s, views, c.Args().First(), c.Bool("yes"))
		},
	}
}

func removeMember(ctx context.Context, s Streams, views []status.Server, name string, yes bool) error {
	var found *status.Server
	voters, alive := 0, 0
	for i, v := range views {
		if v.Name == name || (len(name) >= 6 && (strings.HasPrefix(v.Box, name) || v.ID == name)) {
			if found != nil {
				return remedy.Wrap(fmt.Errorf("%s fits more than one server", name), "give the beginning of its box, as `atoll member list` shows it")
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
			return remedy.Wrap(fmt.Errorf("without %s the site would have no majority", found.Name), "switch the other servers on first; if they are lost for good, see `atoll member recover --help`")
		}
	}
	if !yes {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%s would be put out: its copy of the site's data is worth nothing afterwards, and its pods end", found.Name), "add --yes to do it"))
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
		return fmt.Errorf("put %s out: %w", found.Name, err)
	}
	fmt.Fprintf(s.Err, "%s was put out of the site.\n", found.Name)
	return nil
}

func memberRecover(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "recover",
		Usage: "make the last server that is left a site of its own, when the majority is lost for good",
		Description: "Run it on the server that is left, on one only if there are more, with `atoll server` stopped. Everything that this server has is kept. What the others\n" +
			"had and this one had not heard of is lost. It first looks for the others, and changes nothing while enough for a majority answer: then the cable is at fault.\n" +
			"Nor does it while one with later changes answers: run it on that one.\n" +
			"Others that come back later join as new boxes; one that has what this server lacks says so instead, and waits for you.\n\n" +
			"Example:\n\n   " + config.InstalledService(config.ServiceFile).WhileStopped("atoll member recover --last-survivor --yes"),
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "last-survivor", Usage: "this server is the only one that is left"},
			&cli.BoolFlag{Name: "leave-living", Usage: "do it although other servers of the site answer: afterwards there are two sites"},
			&cli.BoolFlag{Name: "yes", Usage: "do it without asking"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			if !c.Bool("last-survivor") || !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("this server would leave the others behind: changes that only they have are lost, and they join as new boxes if they come back"),
					"if no majority of the servers can be switched on again, run `atoll member recover --last-survivor --yes`"))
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
		Usage: "have this server give up its group and join the other one, when `atoll status` says that the site runs twice",
		Description: "That happens when a server was made the last survivor while others lived, or when servers come back after the site was restored\n" +
			"from a snapshot. Decide whose data the site goes on with. Run this on the servers of the other group, with `atoll server` stopped on all of\n" +
			"them. They join as new boxes: their pods end, and what only they have is kept aside on their disks.\n" +
			"A used box from another shop whose token is the same joins the site here in the same way.\n\n" +
			"Example:\n\n   " + config.InstalledService(config.ServiceFile).WhileStopped("atoll member rejoin --yes"),
		Flags: append([]cli.Flag{&cli.BoolFlag{Name: "yes", Usage: "do it without asking"}}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			dir, err := dataDirOf(c)
			if err != nil {
				return err
			}
			if !c.Bool("yes") {
				return argument.Wrong(remedy.Wrap(errors.New("this server would join the other group: changes that only its own group has are no part of the site any more"), "add --yes to do it"))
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
