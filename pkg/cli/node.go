package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/pkg/version"
)

func serverCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:         "server",
		Usage:        "run a server: control plane, datastore and workloads",
		Description:  "Examples:\n\n   atoll server                               # a single-node site\n   atoll server --token \"$(cat site-token)\"   # the same command on each server; see atoll token generate\n   atoll server --tls-san shop.example --node-label zone=till",
		Flags:        config.Flags(config.Server),
		BashComplete: completeSettings(s, config.Server),
		OnUsageError: func(_ *cli.Context, err error, _ bool) error {
			return argument.Wrong(config.UsageError(config.Server, err))
		},
		Action: func(c *cli.Context) error {
			return runNode(c, config.Server, s, (*node.Node).RunServer)
		},
	}
}

func agentCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:         "agent",
		Usage:        "run an agent: workloads only, joined to a server",
		Description:  "Examples:\n\n   atoll agent --token \"$(cat agent-token)\"   # finds the site on the LAN; see atoll token agent\n   atoll agent --server https://10.0.0.11:6443 --token-file /etc/atoll/token",
		Flags:        config.Flags(config.Agent),
		BashComplete: completeSettings(s, config.Agent),
		OnUsageError: func(_ *cli.Context, err error, _ bool) error {
			return argument.Wrong(config.UsageError(config.Agent, err))
		},
		Action: func(c *cli.Context) error {
			return runNode(c, config.Agent, s, (*node.Node).RunAgent)
		},
	}
}

func explainStart(err error, doing string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", doing, err)
}

func runNode(c *cli.Context, role config.Role, s Streams, run func(*node.Node, context.Context) error) error {
	start := &diskStart{c: c, role: role, log: slog.New(slog.NewTextHandler(s.Err, nil))}
	defer start.close()
	n, err := loadNode(start, role, s)
	if errors.Is(err, context.Canceled) { // stopped while locked
		return nil
	} else if err != nil {
		return err
	}
	return explainStart(run(n, c.Context), "start "+string(role))
}

func loadNode(start *diskStart, role config.Role, s Streams) (*node.Node, error) {
	loaded, err := start.load()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(node.CheckArguments(loaded), checkTokens(role, loaded.Config)); err != nil {
		return nil, argument.Wrong(err)
	}
	if err := start.create(loaded.Config); err != nil {
		return nil, err
	}
	out, err := logOutput(loaded.Config, printable.Raw(s.Err))
	if err != nil {
		return nil, err
	}
	level := slog.LevelInfo
	if loaded.Config.Debug {
		level = slog.LevelDebug
	}
	log := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level}))
	for _, w := range loaded.Warnings {
		log.Warn(w)
	}
	log.Info("starting", "role", role, "version", version.Version, "node", loaded.Config.NodeName, "files", loaded.Files)
	n := node.New(loaded.Config, version.BuiltAt(), log)
	n.SyncSettings(loaded.Files)
	if err := start.attach(n, loaded.Config, log); err != nil {
		return nil, err
	}
	if role == config.Server && loaded.Config.Hub != "" {
		guest, rescue, err := hubGuest(loaded.Config)
		if err != nil {
			return nil, argument.Wrong(err)
		}
		n.Invite(guest)
		n.InviteRescue(rescue)
	}
	return n, nil
}

// checkTokens looks at the form of the tokens that were given, before anything is made on the disk.
func checkTokens(role config.Role, cfg config.Config) error {
	for _, read := range []func() (config.Secret, error){cfg.JoinToken, cfg.JoinAgentToken} {
		secret, err := read()
		if err != nil {
			return err
		}
		if secret.IsEmpty() {
			continue
		}
		if sitetoken.Is(secret.Reveal()) {
			token, err := sitetoken.Parse(secret.Reveal())
			if err != nil {
				return err
			}
			if role == config.Server && token.OfAgents() {
				return remedy.Wrap(errors.New("the token is for agents, and this is a server"),
					"to make this node an agent, run the installer with that argument: `... | sudo sh -s - agent`; to make it a server, give it the token that `sudo atoll token site` prints on a server")
			}
			continue
		}
		if _, err := pki.ParseToken(secret.Reveal()); err != nil {
			return err
		}
	}
	return nil
}

func logOutput(cfg config.Config, stderr io.Writer) (io.Writer, error) {
	if cfg.LogFile == "" {
		return stderr, nil
	}
	f, err := os.OpenFile(cfg.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("open log file: %w", err), "make its directory, or choose another file with --log")
	}
	if cfg.AlsoLogToStderr {
		return io.MultiWriter(f, stderr), nil
	}
	return f, nil
}
