package cli

import (
	"fmt"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/stream"
)

func siteReboot(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "reboot",
		Usage:     "reboot a node, if its site can spare it",
		ArgsUsage: "SITE/NODE",
		Description: "The site refuses if it would lose its quorum, its last ready node or a volume's second copy, if a\n" +
			"PodDisruptionBudget forbids it, or if another operation has the site's turn. The node is not drained.\n" +
			"The command waits up to 30 minutes for a run on the node, and then fails.\n" +
			"You need a grant with --sessions reboot, and the node's hub-allow must list reboot.\n\n" +
			"Examples:\n\n   atoll fleet site reboot store-0421/n2 --reason \"kernel update\"",
		Flags: hubFlags(reasonFlag(),
			cmdline.DryRun("only check, and list what would be interrupted"),
			&cli.BoolFlag{Name: "force", Usage: "reboot although the site cannot spare the node, or cannot check that"},
		),
		Action: func(c *cli.Context) error {
			if _, err := oneArgument(c, "node, as SITE/NODE"); err != nil {
				return err
			}
			site, r, err := sessionRequest(c, session.Request{Kind: session.Reboot, Force: c.Bool("force"), DryRun: c.Bool("dry-run")})
			if err != nil {
				return err
			}
			hub, err := connectHub(c)
			if err != nil {
				return err
			}
			conn, err := hub.OpenSession(c.Context, site, r)
			waits := func() bool { return err != nil && !r.DryRun && stream.StatusOf(err, 0) == http.StatusLocked }
			if waits() {
				fmt.Fprintln(s.Err, err)
			}
			for began := time.Now(); waits() && time.Since(began) < operation.Patience && retry.Sleep(c.Context, rebootRetry); {
				conn, err = hub.OpenSession(c.Context, site, r)
			}
			if err != nil {
				return err
			}
			defer conn.Abort(nil)
			// A machine that goes down at once closes nothing, and the hub would wait a minute for it.
			announced := &announcement{then: func() { _ = conn.SetReadDeadline(time.Now().Add(rebootAnswerWithin)) }}
			code, err := receive(c.Context, conn, announced, s.Err)
			switch {
			case code != 0:
				return remedy.Wrap(fmt.Errorf("node %s has not rebooted", r.Node), "look at the node with `atoll fleet ssh`")
			case err != nil && (!announced.made || c.Context.Err() != nil):
				return err
			case r.DryRun:
				fmt.Fprintf(s.Out, "node %s would be rebooted\n", r.Node)
			default:
				fmt.Fprintf(s.Out, "node %s is rebooting; `atoll fleet site show %s` shows when it is ready again\n", r.Node, site)
			}
			return nil
		},
	}
}

// rebootRetry is long, because each attempt is in the audit trail.
const rebootRetry = 20 * time.Second

// rebootAnswerWithin is how long a node has to report that its reboot command failed.
const rebootAnswerWithin = 10 * time.Second

// announcement notes that a node has announced its reboot, which is all that it writes to standard output.
type announcement struct {
	made bool
	then func()
}

func (a *announcement) Write(p []byte) (int, error) {
	a.made = true
	a.then()
	return len(p), nil
}
