package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

// upgradeCheckCommand is called by other versions of atoll and of the installer, so its arguments must stay as they are.
func upgradeCheckCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name: "upgrade-check", Hidden: true, SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			switch args := c.Args().Slice(); {
			case len(args) == 1 && args[0] == "nodes":
				return checkOtherNodes(s)
			case len(args) > 2 && args[0] == "install":
				if err := checkInstall(c.Context, args[1:]); err != nil {
					remedy.Fprint(s.Err, err)
					return errProblems
				}
				return nil
			}
			return errors.New("this is started by atoll itself")
		},
	}
}

// checkOtherNodes reads the published flags by node name, and prints a refusal if this binary lacks any.
func checkOtherNodes(s Streams) error {
	var nodes map[string]string
	if err := json.NewDecoder(s.In).Decode(&nodes); err != nil {
		return err
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if err := node.CheckPublishedFlags(nodes[name]); err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", name, err))
		}
	}
	if len(errs) == 0 {
		return nil
	}
	fmt.Fprintln(s.Out, upgrade.Refuse(remedy.Wrap(errors.Join(errs...), "change the settings there and restart atoll")))
	return errProblems
}

// checkInstall checks the command line that the installer is about to give the service, the new binary first.
func checkInstall(ctx context.Context, command []string) error {
	loaded := settingsOf(ctx, command, append(config.ServiceEnviron(config.ServiceFile), os.Environ()...))
	if loaded == nil {
		return nil
	}
	minor, err := kubeminor.OfBinary(ctx, command[0])
	if err != nil {
		return err
	}
	if minor == kubeminor.Own() {
		err = node.CheckArguments(loaded)
	}
	return errors.Join(node.CheckData(loaded.Config, uint(minor)), err)
}

// stagedRefusal returns why this binary cannot replace the node that has staged it, or nil. `version` is the only
// command that every release runs before it stops, so the binary finds the node's settings through its parent process.
func stagedRefusal(ctx context.Context) error {
	exe, _ := os.Executable() // without /proc no node runs
	if !strings.HasPrefix(filepath.Base(exe), upgrade.StagedPrefix) {
		return nil
	}
	parent := fmt.Sprintf("/proc/%d/", os.Getppid())
	command, _ := os.ReadFile(parent + "cmdline")
	loaded := settingsOf(ctx, strings.Split(strings.TrimSuffix(string(command), "\x00"), "\x00"), os.Environ())
	if loaded == nil {
		return nil
	}
	err := node.CheckArguments(loaded)
	// Releases with Kubernetes 1.36 do not compare minors themselves. An agent's limit is its site's minor, not its own.
	if running, _ := kubeminor.OfBinary(ctx, parent+"exe"); loaded.Config.Role == config.Server {
		err = errors.Join(kubeminor.RefuseSkip(running, kubeminor.Own()), err)
	}
	if err != nil {
		err = fmt.Errorf("node %s: %w", loaded.Config.NodeName, err)
	}
	return upgrade.Refuse(err)
}

// settingsOf loads the settings of a node's command line. It returns nil for any other command line.
func settingsOf(ctx context.Context, command, environ []string) (loaded *config.Loaded) {
	app := &cli.App{Writer: io.Discard, ErrWriter: io.Discard, ExitErrHandler: func(*cli.Context, error) {}}
	for _, role := range []config.Role{config.Server, config.Agent} {
		load := func(c *cli.Context) (err error) {
			loaded, err = config.Load(config.NewInput(c, role, environ, os.Hostname))
			return err
		}
		app.Commands = append(app.Commands, &cli.Command{Name: string(role), Flags: config.Flags(role), Action: load})
	}
	_ = app.RunContext(ctx, command) // mistakes in other settings are for the node's start to report
	return loaded
}
