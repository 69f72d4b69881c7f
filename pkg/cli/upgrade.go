package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
	"github.com/atollhq/atoll/pkg/upgrade/maintenance"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
	"github.com/atollhq/atoll/pkg/volume/admin"
)

func upgradeCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "upgrade",
		Usage: "upgrade the nodes of this site to another version of atoll, one at a time",
		Description: "Run this on one server. It takes a snapshot, then upgrades the servers, then the agents. Pods keep running. A node that does\n" +
			"not become healthy rolls back automatically, and the upgrade stops there. Safe to interrupt, to repeat, and to run on\n" +
			"several servers at once. An agent that is offline is upgraded when it returns.\n\nExample:\n\n   sudo atoll upgrade --to ./atoll-linux-amd64 --yes",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "binary of the new version"},
			&cli.BoolFlag{Name: "confirm", Usage: "end the emulation of the previous Kubernetes minor version now; the site then cannot go back"},
			&cli.BoolFlag{Name: "yes", Usage: "confirm the change"},
		}, config.FlagsNamed("data-dir")...),
		Action: func(c *cli.Context) error {
			if c.Bool("confirm") {
				return confirmUpgrade(c, s)
			}
			file := c.String("to")
			if file == "" {
				return argument.Wrong(remedy.Wrap(errors.New("there is no file"), "name the file of the new version with --to"))
			}
			began, client := time.Now(), status.Client(node.StatusSocket)
			defer client.CloseIdleConnections()
			u := &rolling.Upgrade{
				Client: client, Wish: strconv.FormatInt(began.UnixNano(), 36), // a person who asks again wants it tried again
				Open: func(context.Context, string) (io.ReadCloser, error) {
					in, err := os.Open(file)
					if err != nil {
						return nil, remedy.Wrap(err, "name the file of the new version with --to")
					}
					return in, nil
				},
				Say: func(text string) { fmt.Fprintf(s.Err, "%5.1f s  %s\n", time.Since(began).Seconds(), text) },
			}
			if err := upgradeSite(c, u); err != nil {
				return cmp.Or(upgrade.ParseRefusal(err.Error()), err)
			}
			return nil
		},
	}
}

func upgradeSite(c *cli.Context, u *rolling.Upgrade) error {
	report, err := status.Ask(c.Context, node.StatusSocket)
	if err != nil {
		return err
	}
	servers := u.Find(c.Context, report)
	staged, err := u.Stage(c.Context, "")
	if err != nil && strings.Contains(err.Error(), unlock.ErrCannotUnlock.Error()) { // the node sends only the text
		return remedy.Wrap(err, "%s", remedy.Of(unlock.ErrCannotUnlock))
	} else if err != nil {
		return remedy.Wrap(err, "use the file for this machine's processor, whole")
	}
	u.Say("the new version is " + staged.Version)
	for _, warning := range decideUpgrade(c.Context, u.Client).Warnings {
		u.Say("warning: " + warning)
	}
	if !c.Bool("yes") {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("%d nodes would be upgraded, one after the other; their pods run on", servers), "add --yes to do it"))
	}
	u.Sums = map[string]string{runtime.GOARCH: staged.Sum}
	u.WaitWhile(func(ctx context.Context) string {
		return cmp.Or(decideUpgrade(ctx, u.Client).Reason, admin.Client{Socket: node.StatusSocket}.UpgradeGate(ctx))
	})
	if report.Role == string(config.Server) {
		u.Save = saveSite
		if u.API, _, err = siteAPI(c); err != nil {
			return err
		}
	}
	did, err := u.Run(c.Context)
	if err = cmp.Or(err, did.Agents); err != nil {
		return err
	}
	u.Say(fmt.Sprintf("all %d nodes run the new version", did.Boxes))
	return nil
}

func confirmUpgrade(c *cli.Context, s Streams) error {
	if c.IsSet("to") {
		return argument.Wrong(remedy.Wrap(errors.New("--confirm does not go with --to"), "upgrade first, then confirm"))
	}
	if !c.Bool("yes") {
		return argument.Wrong(remedy.Wrap(
			errors.New("the site could no longer go back to the previous Kubernetes minor version"), "add --yes to do it"))
	}
	if _, err := status.Ask(c.Context, node.StatusSocket); err != nil {
		return err
	}
	var minor kubeminor.Minor
	tooOld := errors.New("the running atoll is locked, or too old for this command")
	if err := postToNode(c.Context, kubeminor.ConfirmPath, struct{}{}, &minor, tooOld); err != nil {
		return remedy.Wrap(fmt.Errorf("confirm the upgrade: %w", err), "run this on a server, once all servers are upgraded and healthy")
	}
	fmt.Fprintf(s.Out, "Kubernetes %s is confirmed. Nodes that still emulate restart atoll in turn; pods keep running.\n", minor)
	return nil
}

// decideUpgrade returns no objection if the node is older or does not answer. The upgrade itself waits for that node.
func decideUpgrade(ctx context.Context, socket *http.Client) (d operation.Decision) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://atoll"+maintenance.UpgradePath, strings.NewReader("{}"))
	if err != nil {
		return d
	}
	if answer, err := socket.Do(r); err == nil {
		_ = json.NewDecoder(answer.Body).Decode(&d)
		_ = answer.Body.Close()
	}
	return d
}

// saveSite makes a snapshot in the way that a person would.
func saveSite(ctx context.Context) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, exe, "snapshot", "save", "--name", rolling.Snapshot).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
