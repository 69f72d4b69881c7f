package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/formation/retire"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/version"
)

const retiredSummary = "this node is retired"

// unlessRetired keeps a retired node from starting. The process stays and answers `atoll status`, because an init
// system would restart a process that exits.
func unlessRetired(s Streams, role config.Role, command *cli.Command) *cli.Command {
	start := command.Action
	command.Action = func(c *cli.Context) error {
		// A retired node's settings lack the token, and so may be invalid. For other nodes, start reports the error.
		loaded, _ := config.Load(config.NewInput(c, role, os.Environ(), os.Hostname))
		keys, left := retire.Marked(loaded.Config.DataDir)
		if !left {
			return start(c)
		}
		log := slog.New(slog.NewTextHandler(s.Err, nil))
		text, try := retire.Explain(keys)
		report := status.Report{
			Node: loaded.Config.NodeName, Role: string(role), Version: version.Version, Since: time.Now(), Summary: retiredSummary,
			Problems: []status.Problem{{Severity: status.Note, Text: text, Remedy: try + "; to use it again, run atoll-uninstall.sh and install"}},
		}
		if err := wipeNode(loaded); err != nil {
			log.Error("the retirement is incomplete", "err", err)
			report.Problems = append(report.Problems, status.FromError(status.Failing, err))
		}
		log.Warn(retiredSummary, "keys", keys, "try", try)
		return status.New(node.StatusSocket, func(context.Context) status.Report {
			now := report
			now.Now = time.Now()
			return now
		}, nil, log).Run(c.Context, func() {
			_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // at worst, systemd shows the service as starting
		})
	}
	return command
}

func wipeNode(loaded *config.Loaded) error {
	files := slices.Concat(loaded.Files, config.ServiceEnvironmentFiles(config.ServiceFile))
	errs := []error{failover.Cgroups{}.KillAll(), retire.Wipe(loaded.Config, files)}
	// The machine is usually unplugged next. sync(2) could hang on a replicated volume that is still mounted.
	for _, path := range []string{loaded.Config.DataDir, filepath.Dir(config.DefaultFile)} {
		if dir, err := os.Open(path); err == nil {
			errs = append(errs, unix.Syncfs(int(dir.Fd())), dir.Close())
		}
	}
	if err := errors.Join(errs...); err != nil {
		return remedy.Wrap(fmt.Errorf("stop the pods and delete the keys: %w", err), "remove the cause and restart atoll, or erase the disk")
	}
	return nil
}

// awaitWiped waits until this machine's atoll has restarted as a retired node.
func awaitWiped(ctx context.Context) error {
	for {
		if report, err := status.Ask(ctx, node.StatusSocket); err == nil && report.Summary == retiredSummary {
			for _, p := range report.Problems {
				if p.Severity == status.Failing {
					return remedy.Wrap(errors.New(p.Text), "%s", p.Remedy)
				}
			}
			return nil
		}
		if !retry.Sleep(ctx, time.Second) {
			return remedy.Wrap(errors.New("this node has left its site, but has not deleted its keys yet"), "restart atoll")
		}
	}
}

func retireLocally(ctx context.Context, c *cli.Context, s Streams) error {
	if c.Args().Present() || slices.ContainsFunc([]string{"reason", "force", "abandon-volumes", "unreachable"}, c.IsSet) {
		return argument.Wrong(remedy.Wrap(errors.New("--local acts on this machine, checks nothing and tells neither site nor hub"),
			"leave out the name, --reason, --force, --abandon-volumes and --unreachable"))
	}
	loaded, loadErr := config.Load(config.NewInput(c, "", os.Environ(), os.Hostname).AllOfService(config.ServiceFile))
	if vault, ok := unlock.Installed(); ok && !c.IsSet("data-dir") { // a locked node's settings are unreadable
		loaded.Config.DataDir = vault.DataDir
	}
	dir, name, confirmed := loaded.Config.DataDir, loaded.Config.NodeName, c.Bool("yes")
	keys, left := retire.Marked(dir)
	if loadErr != nil && !left {
		return argument.Wrong(loadErr)
	}
	if _, err := os.Stat(filepath.Join(dir, "agent")); err != nil && !left && !unlock.At(dir).Encrypted() {
		return remedy.Wrap(fmt.Errorf("find the node's data: %w", err), "run this with sudo, and with the node's --data-dir")
	}
	here, err := status.Ask(ctx, node.StatusSocket)
	running := err == nil
	if errors.Is(err, status.ErrNotRunning) {
		keys, err = retire.Leave(dir, unlock.At(dir), confirmed)
	} else if name = here.Node; running && !left {
		err = askRetirement(ctx, retire.LeavePath, retire.Request{Node: name, Confirmed: confirmed}, &keys)
	}
	switch {
	case err != nil:
	case !confirmed && !left:
		fmt.Fprintln(s.Err, "Note: quorum and volumes are not checked")
		err = unconfirmedRetirement(name, keys)
	case running:
		err = awaitWiped(ctx)
	default:
		err = wipeNode(loaded)
	}
	if err != nil {
		return err
	}
	return printRetired(s, name, keys)
}
