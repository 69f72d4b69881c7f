package datastore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/datastore"
)

// askWithin bounds a question to a running member.
const askWithin = 15 * time.Second

func clientFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringSliceFlag{Name: "endpoint", Value: cli.NewStringSlice("127.0.0.1:2379"), Usage: "client address of a member, or unix:PATH"},
		&cli.StringFlag{Name: "cert-file", Usage: "client certificate"},
		&cli.StringFlag{Name: "key-file", Usage: "private key of that certificate"},
		&cli.StringFlag{Name: "trusted-ca-file", Usage: "CA of the members' certificates"},
	}
}

// secured tells whether the flags of a client ask for TLS.
func secured(c *cli.Context) bool {
	return c.String("cert-file") != "" || c.String("trusted-ca-file") != ""
}

// connect makes a client of the flags.
func connect(c *cli.Context) (*clientv3.Client, error) {
	info := transport.TLSInfo{CertFile: c.String("cert-file"), KeyFile: c.String("key-file"), TrustedCAFile: c.String("trusted-ca-file")}
	cfg := clientv3.Config{DialTimeout: askWithin, Logger: zap.NewNop()} // its errors are returned
	if secured(c) {
		t, err := info.ClientConfig()
		if err != nil {
			return nil, argument.Wrong(fmt.Errorf("read certificates: %w", err))
		}
		cfg.TLS = t
	}
	for _, address := range c.StringSlice("endpoint") {
		if !strings.HasPrefix(address, "unix:") {
			shown, err := datastore.ParseURL(address, cfg.TLS != nil)
			if err != nil {
				return nil, argument.Wrong(remedy.Wrap(err, "write it like 127.0.0.1:2379"))
			}
			address = shown
		}
		cfg.Endpoints = append(cfg.Endpoints, address)
	}
	client, err := clientv3.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", strings.Join(cfg.Endpoints, ", "), err)
	}
	return client, nil
}

// ask runs fn with a client and a deadline.
func ask(c *cli.Context, fn func(ctx context.Context, client *clientv3.Client) error) error {
	client, err := connect(c)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.Context, askWithin)
	defer cancel()
	return explain(fn(ctx, client))
}

// explain adds to an error of a member what a person can do.
func explain(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	switch {
	case strings.Contains(text, "context deadline exceeded"), strings.Contains(text, "connection refused"), strings.Contains(text, "no such file"):
		return remedy.Wrap(err, "check --endpoint, and that the member is running and reaches a majority of its cluster")
	case strings.Contains(text, "no leader"):
		return remedy.Wrap(err, "start the other members; if they are lost for ever, see `atoll datastore recover --help`")
	case strings.Contains(text, "in sync with leader"):
		return remedy.Wrap(err, "wait until the new member has caught up, and try again")
	}
	return err
}

func memberCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name: "member", Usage: "list and change the members of a running cluster",
		Description: "A new member is added as a learner: it receives all data and does not vote. Start it with\n" +
			"--initial-cluster-state existing, and promote it once it has caught up.",
		Subcommands: []*cli.Command{memberList(s), memberAdd(s), memberPromote(s), memberRemove(s)},
	}
}

func memberList(s Streams) *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list the members",
		Flags: append(clientFlags(), cmdline.Output("json")),
		Action: func(c *cli.Context) error {
			form := c.String("output")
			if form != "table" && form != "json" {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("output %q", form), "write table or json"))
			}
			return ask(c, func(ctx context.Context, client *clientv3.Client) error {
				list, err := client.MemberList(ctx)
				if err != nil {
					return fmt.Errorf("list members: %w", err)
				}
				if form == "json" {
					return json.NewEncoder(s.Out).Encode(list.Members)
				}
				return printMembers(s, list.Members)
			})
		},
	}
}

func printMembers(s Streams, members []*etcdserverpb.Member) error {
	w := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ID\tNAME\tROLE\tPEER ADDRESS\tCLIENT ADDRESS")
	for _, m := range members {
		role, name := "voter", m.Name
		if m.IsLearner {
			role = "learner"
		}
		if name == "" {
			name = "(not started)"
		}
		fmt.Fprintf(w, "%x\t%s\t%s\t%s\t%s\n", m.ID, name, role, strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","))
	}
	return w.Flush()
}

func memberAdd(s Streams) *cli.Command {
	const printed = "setting of the new member, used in the printed command"
	return &cli.Command{
		Name: "add", Usage: "add a member as a learner", ArgsUsage: "NAME PEER-ADDRESS",
		Description: "Prints the command that starts the new member.\n\nExample:\n\n   atoll datastore member add n4 192.168.1.14:2380",
		Flags: append(clientFlags(), &cli.BoolFlag{Name: "peer-tls", Usage: "members use TLS between each other"},
			&cli.StringFlag{Name: "data-dir", Usage: "data directory; defaults to the member's name", Category: printed},
			&cli.StringFlag{Name: "listen-client", Usage: "address for clients", Category: printed},
			&cli.StringFlag{Name: "peer-cert-file", Usage: "certificate for the other members", Category: printed},
			&cli.StringFlag{Name: "peer-key-file", Usage: "private key of that certificate", Category: printed},
			&cli.StringFlag{Name: "peer-trusted-ca-file", Usage: "CA of the members' certificates", Category: printed},
		),
		Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("%d words, want a name and an address", c.NArg()), "see `atoll datastore member add --help`"))
			}
			return ask(c, func(ctx context.Context, client *clientv3.Client) error {
				return addMember(ctx, c, s, client, c.Args().Get(0), c.Args().Get(1))
			})
		},
	}
}

func addMember(ctx context.Context, c *cli.Context, s Streams, client *clientv3.Client, name, address string) error {
	before, err := client.MemberList(ctx)
	if err != nil {
		return fmt.Errorf("list members: %w", err)
	}
	tls := c.Bool("peer-tls") || len(before.Members) > 0 && strings.HasPrefix(before.Members[0].PeerURLs[0], "https:")
	peer, err := datastore.ParseURL(address, tls)
	if err != nil {
		return argument.Wrong(remedy.Wrap(err, "write it like 192.168.1.14:2380"))
	}
	// Whom it can ask. One of its name is dead, and the new one is to take its place: it cannot be asked, and names in there differ.
	cluster := []string{name + "=" + strings.SplitN(peer, "://", 2)[1]}
	for _, m := range before.Members {
		if m.Name != "" && m.Name != name {
			cluster = append(cluster, m.Name+"="+strings.SplitN(m.PeerURLs[0], "://", 2)[1])
		}
	}
	if len(cluster) == 1 {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("the only member is called %s already", name), "choose another name"))
	}
	added, err := client.MemberAddAsLearner(ctx, []string{peer})
	if err != nil {
		return fmt.Errorf("add member %s: %w", name, err)
	}
	fmt.Fprintf(s.Out, "Added %s as learner %x. Start it with:\n\n   %s\n\nand then: atoll datastore member promote %x%s\n",
		name, added.Member.ID, startCommand(c, name, peer, cluster), added.Member.ID, given(c, "endpoint", "cert-file", "key-file", "trusted-ca-file"))
	if tls && c.String("peer-cert-file") == "" || secured(c) {
		fmt.Fprintln(s.Out, "\nReplace the words in capitals with the member's certificates, keys and CAs.")
	}
	return nil
}

// startCommand is what starts a member that was added. cluster names it and those whom it can ask.
func startCommand(c *cli.Context, name, peer string, cluster []string) string {
	scheme, listen, _ := strings.Cut(peer, "://")
	const next = " \\\n     "
	command := "atoll datastore --name " + name + " --data-dir " + cmp.Or(c.String("data-dir"), name) + given(c, "listen-client") + " --listen-peer " + listen +
		next + " --initial-cluster-state existing --initial-cluster " + strings.Join(cluster, ",")
	if scheme == "https" {
		command += next + " --peer-cert-file " + cmp.Or(c.String("peer-cert-file"), "CERTIFICATE") + " --peer-key-file " + cmp.Or(c.String("peer-key-file"), "KEY") +
			" --peer-trusted-ca-file " + cmp.Or(c.String("peer-trusted-ca-file"), "AUTHORITY")
	}
	// Clients are to meet it as this one has met the others: else it would give everybody what they guard.
	if secured(c) {
		command += next + " --cert-file SERVING_CERTIFICATE --key-file SERVING_KEY"
	}
	if c.String("cert-file") != "" {
		command += " --trusted-ca-file CLIENT_AUTHORITY"
	}
	return command
}

// given returns those of some flags that the command was given, to be given to another one.
func given(c *cli.Context, names ...string) string {
	var out strings.Builder
	for _, name := range names {
		if !c.IsSet(name) {
			continue
		}
		values := c.StringSlice(name)
		if values == nil {
			values = []string{c.String(name)}
		}
		for _, v := range values {
			out.WriteString(" --" + name + " " + v)
		}
	}
	return out.String()
}

func memberPromote(s Streams) *cli.Command {
	return &cli.Command{
		Name: "promote", Usage: "promote a learner that has caught up to a voter", ArgsUsage: "ID-OR-NAME",
		Description: "With --instead-of, another member loses its vote in the same step and is then removed. Replace a dead member this way:\n" +
			"the number of voters never drops.\n\nExample:\n\n   atoll datastore member promote --instead-of n2 n4",
		Flags: append(clientFlags(), &cli.StringFlag{Name: "instead-of", Usage: "id or name of the member to replace"}),
		Action: func(c *cli.Context) error {
			return withMember(c, func(ctx context.Context, client *clientv3.Client, m *etcdserverpb.Member) error {
				word := c.String("instead-of")
				if word == "" {
					if _, err := client.MemberPromote(ctx, m.ID); err != nil {
						return fmt.Errorf("promote member %x: %w", m.ID, err)
					}
					fmt.Fprintf(s.Out, "Member %x votes now.\n", m.ID)
					return nil
				}
				gone, err := findMember(ctx, client, word)
				if err != nil {
					return err
				}
				if _, err := client.MemberPromote(datastore.InsteadOf(ctx, gone.ID), m.ID); err != nil {
					return fmt.Errorf("promote member %x instead of %x: %w", m.ID, gone.ID, err)
				}
				if _, err := client.MemberRemove(ctx, gone.ID); err != nil { // it has no vote any more
					return remedy.Wrap(fmt.Errorf("member %x votes now; remove member %x: %w", m.ID, gone.ID, err), "atoll datastore member remove %x", gone.ID)
				}
				fmt.Fprintf(s.Out, "Member %x votes now. Member %x was removed; its data directory can be deleted.\n", m.ID, gone.ID)
				return nil
			})
		},
	}
}

func memberRemove(s Streams) *cli.Command {
	return &cli.Command{
		Name: "remove", Usage: "remove a member permanently; its id is never accepted again", ArgsUsage: "ID-OR-NAME", Flags: clientFlags(),
		Action: func(c *cli.Context) error {
			return withMember(c, func(ctx context.Context, client *clientv3.Client, m *etcdserverpb.Member) error {
				if _, err := client.MemberRemove(ctx, m.ID); err != nil {
					return fmt.Errorf("remove member %x: %w", m.ID, err)
				}
				fmt.Fprintf(s.Out, "Member %x was removed. Its data directory can be deleted.\n", m.ID)
				return nil
			})
		},
	}
}

// withMember finds the member that the one argument names.
func withMember(c *cli.Context, fn func(context.Context, *clientv3.Client, *etcdserverpb.Member) error) error {
	if c.NArg() != 1 {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%d words, want the id or the name of a member", c.NArg()), "see `atoll datastore member list`"))
	}
	return ask(c, func(ctx context.Context, client *clientv3.Client) error {
		m, err := findMember(ctx, client, c.Args().First())
		if err != nil {
			return err
		}
		return fn(ctx, client, m)
	})
}

// findMember finds a member by its id or name.
func findMember(ctx context.Context, client *clientv3.Client, word string) (*etcdserverpb.Member, error) {
	list, err := client.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list members: %w", err)
	}
	id, _ := strconv.ParseUint(word, 16, 64)
	var called []*etcdserverpb.Member
	for _, m := range list.Members {
		if m.ID == id {
			return m, nil
		}
		if word != "" && m.Name == word {
			called = append(called, m)
		}
	}
	switch len(called) {
	case 0:
		return nil, remedy.Wrap(fmt.Errorf("there is no member %q", word), "see `atoll datastore member list`")
	case 1:
		return called[0], nil
	}
	return nil, remedy.Wrap(fmt.Errorf("%d members are called %s", len(called), word), "give the id of the one that you mean, as `atoll datastore member list` shows it")
}
