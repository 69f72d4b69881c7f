package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/atollhq/atoll/fleet/agent"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/node"
)

const maxHoldReason = 200 // characters, which leaves room for the rest of an app's status line

func holdCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "hold",
		Usage: "postpone the hub's changes to this site",
		Description: "Run this on any server; the uplink may be down. Releases are still staged, but none is activated and no further node is\n" +
			"upgraded. Drift correction, rollbacks, and an undo or emergency override from the hub go on. The hub shows the hold.\n" +
			"A second hold replaces the first.\n\n" +
			"Examples:\n\n   sudo atoll hold --reason stocktaking --for 4h\n   sudo atoll hold --reason 'card terminal under repair'",
		Flags: []cli.Flag{
			cmdline.Reason("why, for the people who run the fleet"),
			&cli.StringFlag{Name: "for", Usage: "end the hold after this time, such as 90m, 4h or 2d", DefaultText: "until atoll resume"},
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "give the reason with --reason, in quotes"))
			}
			duration, err := holdDuration(c.String("for"))
			if err != nil {
				return argument.Wrong(err)
			}
			hold, err := newHold(c.String("reason"), duration, c.IsSet("for"), time.Now())
			if err != nil {
				return argument.Wrong(err)
			}
			if err := withSiteKeys(c.Context, func(ctx context.Context, kv agent.KV) error { return agent.SetHold(ctx, kv, hold) }); err != nil {
				return fmt.Errorf("hold changes: %w", err)
			}
			until := "`sudo atoll resume`"
			if !hold.Until.IsZero() {
				until = fmt.Sprintf("%s, which is in %s", hold.Until.Local().Format("2006-01-02 15:04 MST"), c.String("for"))
			}
			fmt.Fprintf(s.Out, "Changes are on hold until %s.\n", until)
			return nil
		},
	}
}

// holdDuration reads Go's durations and whole days. The empty text is zero.
func holdDuration(text string) (time.Duration, error) {
	if count, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseUint(count, 10, 16); err == nil {
			return time.Duration(days) * 24 * time.Hour, nil
		}
	}
	duration, err := time.ParseDuration(cmp.Or(text, "0"))
	if err != nil {
		return 0, remedy.Wrap(fmt.Errorf("--for %q is not a duration", text), "write it as 90m, 4h or 2d")
	}
	return duration, nil
}

func newHold(reason string, duration time.Duration, limited bool, now time.Time) (*wire.Hold, error) {
	hold := &wire.Hold{Reason: wire.OneLine(reason), Since: now.UTC().Truncate(time.Second)}
	switch {
	case hold.Reason == "":
		return nil, remedy.Wrap(errors.New("a hold needs a reason"), "add --reason, such as --reason stocktaking")
	case len([]rune(hold.Reason)) > maxHoldReason:
		return nil, remedy.Wrap(errors.New("the reason is too long"), "use at most %d characters", maxHoldReason)
	case limited && duration < time.Second:
		return nil, remedy.Wrap(fmt.Errorf("a hold cannot last %s", duration), "give a duration such as 4h, or leave out --for")
	case limited:
		hold.Until = hold.Since.Add(duration)
	}
	return hold, nil
}

func resumeCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "resume",
		Usage:       "end this site's hold on changes",
		Description: "Run this on any server. Staged releases are then activated as the site's windows allow.\n\nExample:\n\n   sudo atoll resume",
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "to resume a rollout, see `atoll fleet rollout --help`"))
			}
			var hold *wire.Hold
			err := withSiteKeys(c.Context, func(ctx context.Context, kv agent.KV) (err error) {
				if hold, err = agent.ReadHold(ctx, kv); err != nil {
					return err
				}
				return agent.SetHold(ctx, kv, nil)
			})
			switch {
			case err != nil:
				return fmt.Errorf("resume changes: %w", err)
			case hold.Active(time.Now()):
				fmt.Fprintf(s.Out, "The hold has ended (%s).\n", hold.Reason)
			default:
				fmt.Fprintln(s.Out, "There was no hold.")
			}
			return nil
		},
	}
}

// withSiteKeys calls do with the fleet agent's keys in the datastore of this server.
func withSiteKeys(ctx context.Context, do func(context.Context, agent.KV) error) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	// The etcd client would retry until the deadline, and hide the cause.
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", node.DatastoreSocket)
	if errors.Is(err, fs.ErrPermission) {
		return remedy.Wrap(errors.New("only root may do this"), "run the command with sudo")
	}
	if err != nil {
		return remedy.Wrap(errors.New("no atoll server runs on this machine"), "run the command on a server of the site")
	}
	_ = conn.Close() // nothing was written
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + node.DatastoreSocket}, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	err = do(ctx, agent.NewKV(client, siteKeys))
	if err != nil && remedy.Of(err) == "" {
		return remedy.Wrap(err, "most servers of the site must be running; see `sudo atoll status`")
	}
	return err
}
