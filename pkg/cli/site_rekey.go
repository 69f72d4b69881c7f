package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	contract "github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/rekey"
	"github.com/atollhq/atoll/pkg/status"
)

// rekeyRestartTimeout is how long the local server may stay silent while it restarts with the new keys.
const rekeyRestartTimeout = 5 * time.Minute

func siteCommand(s Streams) *cli.Command {
	return &cli.Command{Name: "site", Usage: "act on this whole site", Subcommands: []*cli.Command{{
		Name:  "rekey",
		Usage: "replace the site's CAs, tokens and keys after a node or disk was stolen",
		Description: "Run this on any server. atoll restarts on every node, pods restart, and tills need the new ingress CA.\n" +
			"The site finishes by itself, also after a power cut. For a site with a hub, use `atoll fleet site rekey`,\n" +
			"which also replaces the hub identity.\n\n" +
			"Examples:\n\n   sudo atoll site rekey --without n3 --reason burglary --yes\n   sudo atoll site rekey --status",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "without", Usage: "remove this lost `NODE`, and give it no new keys"},
			cmdline.Reason("why, for the log"),
			&cli.BoolFlag{Name: "keep-ingress-ca", Usage: "keep the CA that tills trust, to replace it later"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm the change"},
			&cli.BoolFlag{Name: "status", Usage: "follow the latest rekey, and start none"},
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "name a lost node with --without"))
			}
			if c.Bool("status") && slices.ContainsFunc([]string{"without", "reason", "keep-ingress-ca", "yes"}, c.IsSet) {
				return argument.Wrong(remedy.Wrap(errors.New("--status starts no rekey"), "give --status alone"))
			}
			if _, err := status.Ask(c.Context, node.StatusSocket); err != nil { // explains a stopped node and a missing sudo
				return err
			}
			site := rekey.Client{HTTP: status.Client(node.StatusSocket)}
			site.HTTP.Timeout = time.Minute
			if !c.Bool("status") {
				request := contract.Request{
					ID: rand.Text(), Without: c.StringSlice("without"), Reason: c.String("reason"), KeepIngressCA: c.Bool("keep-ingress-ca"),
				}
				if err := startRekey(c.Context, s.Err, site, request, c.Bool("yes")); err != nil {
					return err
				}
			}
			return followRekey(c.Context, s, site)
		},
	}}}
}

func startRekey(ctx context.Context, w io.Writer, site contract.Site, request contract.Request, yes bool) error {
	plan, err := site.Plan(ctx, request.Without)
	if err != nil {
		return err
	}
	for _, m := range plan.Members {
		fmt.Fprintf(w, "%s gets the new keys (node key %s)\n", m.Name, identity.Short(m.Key))
	}
	for _, m := range plan.Removed {
		fmt.Fprintf(w, "%s is removed from the site\n", m.Name)
	}
	if !yes {
		loses := "tokens, kubeconfigs and the tills' copy of the ingress CA"
		if request.KeepIngressCA {
			loses = "tokens and kubeconfigs"
		}
		return argument.Wrong(remedy.Wrap(fmt.Errorf("pods would restart, and all %s would stop working", loses),
			"check that you know every node above, and add --yes"))
	}
	request.Members = plan.Members
	if _, err := site.Start(ctx, request); err != nil {
		return err
	}
	fmt.Fprintln(w, "The rekey has started. It continues if you interrupt this command.")
	return nil
}

func followRekey(ctx context.Context, s Streams, site contract.Site) error {
	var shown contract.Step
	var answered time.Time
	for began := time.Now(); ctx.Err() == nil; retry.Sleep(ctx, 500*time.Millisecond) {
		now, err := site.Status(ctx)
		switch {
		case err != nil && time.Since(answered) > rekeyRestartTimeout:
			return remedy.Wrap(err, "check `atoll status`, then run `atoll site rekey --status`")
		case err != nil:
			continue
		case !now.Active():
			printRekeyResult(s.Out, now)
			return nil
		case now.Stuck:
			return remedy.Wrap(fmt.Errorf("the rekey is stuck at step %s, and keeps trying: %s", now.Step, now.Waiting), "%s", now.Remedy)
		case now.Step != shown:
			fmt.Fprintf(s.Err, "%4.0fs  %s\n", time.Since(began).Seconds(), now.Step)
		}
		shown, answered = now.Step, time.Now()
	}
	return remedy.Wrap(ctx.Err(), "the rekey continues; follow it with `atoll site rekey --status`")
}

func printRekeyResult(w io.Writer, result contract.Status) {
	if result.ID == "" {
		fmt.Fprintln(w, "This site has never been rekeyed.")
		return
	}
	fmt.Fprintf(w, "The site has had new keys since %s.\nServer CA:  SHA-256 %s\n", result.Finished.Format(time.RFC3339), result.ServerCA)
	if result.IngressCA != "" {
		fmt.Fprintf(w, "Ingress CA: SHA-256 %s\n", result.IngressCA)
	}
	fmt.Fprintln(w, "Left to do:")
	for _, task := range result.Todo {
		fmt.Fprintln(w, "  - "+task)
	}
	fmt.Fprintln(w, "  - If the site has a hub and the rekey did not begin there, confirm its new hub identity with `atoll fleet site rekey`.")
}
