package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/status"
)

func nodeCommand(s Streams) *cli.Command {
	return &cli.Command{Name: "node", Usage: "retire a node, or start it afresh", Subcommands: []*cli.Command{{
		Name:      "retire",
		Usage:     "move a node's pods away, remove the node from its site for good, and destroy its keys",
		ArgsUsage: "[NAME]",
		Description: "Without NAME, retires this node. A server can retire any node. Without --yes, only checks quorum and volumes.\n" +
			"Safe to interrupt and to repeat.\n\n" +
			"Examples:\n\n   sudo atoll node retire n3\n   sudo atoll node retire --reason \"end of lease\" --yes n3\n   sudo atoll node retire --local --yes",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "yes", Usage: "confirm the change"},
			cmdline.Reason("text for the hub's audit trail, at most 400 bytes"),
			&cli.BoolFlag{Name: "abandon-volumes", Usage: "proceed although only this node has the data of a volume"},
			&cli.BoolFlag{Name: "force", Usage: "proceed although pods cannot run elsewhere or a volume keeps one copy; ignores PodDisruptionBudgets"},
			&cli.BoolFlag{Name: "unreachable", Usage: "proceed although the node does not answer; its keys then stay on its disk"},
			&cli.BoolFlag{Name: "local", Usage: "only stop this machine's pods and destroy its keys, without any check; for a closed site or a removed node"},
			&cli.DurationFlag{Name: "timeout", Usage: "how long to wait", Value: 10 * time.Minute},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			// An unset shell variable must not retire the server on which the command runs.
			if c.NArg() > 1 || (c.NArg() == 1 && c.Args().First() == "") {
				return argument.Wrong(remedy.Wrap(errors.New("name one node, or none for this node"), "`atoll kubectl get nodes` shows them"))
			}
			if c.Duration("timeout") <= 0 {
				return argument.Wrong(remedy.Wrap(errors.New("--timeout must be positive"), "write it like 10m"))
			}
			ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
			defer cancel()
			if c.Bool("local") {
				return retireLocally(ctx, c, s)
			}
			return retireFromSite(ctx, c, s)
		},
	}, startAfreshCommand(s)}}
}

func retireFromSite(ctx context.Context, c *cli.Context, s Streams) error {
	dataDir, err := dataDirOf(c)
	if err != nil {
		return err
	}
	here, err := status.Ask(ctx, node.StatusSocket)
	if err != nil {
		return err
	}
	r := retire.Request{
		Node: cmp.Or(c.Args().First(), here.Node), By: cmp.Or(os.Getenv("SUDO_USER"), "root"), Reason: c.String("reason"),
		Force: c.Bool("force"), AbandonVolumes: c.Bool("abandon-volumes"), Unreachable: c.Bool("unreachable"),
	}
	self := r.Node == here.Node
	leftKeys, left := retire.Marked(dataDir)
	var p retire.Progress
	if !left || !self {
		if err := askRetirement(ctx, retire.StepPath, r, &p); err != nil {
			return err
		}
		for _, note := range p.Notes {
			fmt.Fprintln(s.Err, "Note:", note)
		}
		if !c.Bool("yes") && !p.Removed {
			return unconfirmedRetirement(r.Node, p.Keys)
		}
		r.UID, r.Confirmed = p.UID, true
		err = followRetirement(ctx, s, r, &p, func() bool {
			leftKeys, left = retire.Marked(dataDir)
			return p.Removed || (self && left)
		})
	}
	if err == nil && self && left {
		p.Keys, err = leftKeys, awaitWiped(ctx)
		if !p.Recorded {
			fmt.Fprintf(s.Err, "Note: if the site still lists %[1]s, run `atoll node retire --unreachable --yes %[1]s` on a server\n", r.Node)
		}
	}
	if err != nil {
		return err
	}
	return printRetired(s, r.Node, p.Keys)
}

// followRetirement treats every error as temporary: the leader changes, and a volume that moves is briefly degraded.
func followRetirement(ctx context.Context, s Streams, r retire.Request, p *retire.Progress, done func() bool) error {
	for began, shown := time.Now(), ""; ; {
		var next retire.Progress
		err := askRetirement(ctx, retire.StepPath, r, &next)
		if err == nil {
			*p, err = next, errors.New(next.Waiting)
		}
		if done() {
			return nil
		}
		if err.Error() != shown && ctx.Err() == nil {
			shown = err.Error()
			fmt.Fprintf(s.Err, "%5s  %s\n", time.Since(began).Round(time.Second), shown)
		}
		if !retry.Sleep(ctx, time.Second) {
			return remedy.Wrap(fmt.Errorf("node %s is not retired yet: %s", r.Node, cmp.Or(shown, err.Error())),
				"run the command again, with --force if pods cannot move; or cancel with `atoll kubectl uncordon %s`", r.Node)
		}
	}
}

func unconfirmedRetirement(name string, keys retired.Keys) error {
	text, _ := retire.Explain(keys)
	return argument.Wrong(remedy.Wrap(fmt.Errorf("node %s would be retired for good. Afterwards: %s", name, text), "add --yes to do it"))
}

func printRetired(s Streams, name string, keys retired.Keys) error {
	text, try := retire.Explain(keys)
	_, err := fmt.Fprintf(s.Out, "Node %s is retired; %s.\nNext: %s.\n", name, text, try)
	return err
}

var errNoRetirement = remedy.Wrap(errors.New("the atoll on this machine is locked, retired or too old for this command"),
	"run the command on a working server; for --local, stop atoll first")

func askRetirement(ctx context.Context, path string, r retire.Request, answer any) error {
	return postToNode(ctx, path, r, answer, errNoRetirement)
}

// postToNode calls a handler on the status socket. unsupported is the error if the node lacks that handler.
func postToNode(ctx context.Context, path string, r, answer any, unsupported error) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://atoll"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	client := status.Client(node.StatusSocket)
	defer client.CloseIdleConnections()
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("ask the running atoll: %w", err)
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode == http.StatusOK {
		return peers.Decode(response.Body, answer)
	}
	var problem peers.Problem
	if peers.Decode(response.Body, &problem) != nil || problem.Text == "" {
		return unsupported
	}
	return problem.Err()
}
