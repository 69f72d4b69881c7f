package cli

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/security/unlock"
)

func diskCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name: "disk", Usage: "set up, unlock or destroy this node's encrypted data",
		Subcommands: []*cli.Command{
			{
				Name: "init", Usage: "encrypt a new node's directories without starting the node",
				Description: "The installer runs this before it writes a token. It accepts all flags of atoll server.\n\n" +
					"Examples:\n\n   sudo atoll disk init --disk-encryption tpm --disk-recipient age1...",
				Flags:  config.Flags(config.Server),
				Hidden: true,
				Action: func(c *cli.Context) error { return initDisk(c, s) },
			},
			{
				Name: "unlock", Usage: "unlock the data with the owner's key",
				Description: "A node that is waiting then starts, and seals its key with this machine's TPM.\n\nExamples:\n\n" +
					"   sudo atoll disk unlock --identity owner.key\n" +
					"   sudo atoll disk unlock --identity owner.key --data-dir /mnt/var/lib/atoll   # another machine's disk",
				Flags: append(config.FlagsNamed("data-dir"),
					&cli.StringFlag{Name: "identity", Usage: "`FILE` with the owner's age key, or with the decrypted owner.age; - reads standard input"}),
				Action: withVault(func(c *cli.Context, v unlock.Vault) error { return unlockDisk(c, v, s) }),
			},
			{
				Name: "destroy", Usage: "destroy the keys, so that nobody can read the data after the next power-off",
				Description: "This does not remove the node from its site.\n\nExamples:\n\n   sudo atoll disk destroy --yes",
				Flags:       append(config.FlagsNamed("data-dir"), &cli.BoolFlag{Name: "yes", Usage: "confirm the loss of the data"}),
				Action:      withVault(func(c *cli.Context, v unlock.Vault) error { return destroyDisk(c, v, s) }),
			},
			{
				// Other versions call this before they hand over to this binary, so its name and flag never change.
				Name: "check", Usage: "fail unless this binary understands the stored keys", Hidden: true,
				Flags:  config.FlagsNamed("data-dir"),
				Action: withVault(func(_ *cli.Context, v unlock.Vault) error { return v.Check() }),
			},
		},
	}
}

// withVault runs action on the vault that --data-dir names, or else on this node's.
func withVault(action func(*cli.Context, unlock.Vault) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.Args().Present() {
			return argument.Wrong(remedy.Wrap(errors.New("this command takes no arguments"), "name a directory with --data-dir"))
		}
		in := config.NewInput(c, "", os.Environ(), os.Hostname)
		if v, ok := unlock.Installed(); ok && len(in.Flags) == 0 && os.Getenv("ATOLL_DATA_DIR") == "" {
			return action(c, v)
		}
		loaded, _ := config.Load(in.AsService(config.ServiceFile)) // a wrong setting must not keep the owner out
		return action(c, unlock.At(loaded.Config.DataDir))
	}
}

func initDisk(c *cli.Context, s Streams) error {
	start := diskStart{c: c, log: slog.New(slog.NewTextHandler(s.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	defer start.close()
	loaded, err := start.load()
	if err != nil {
		return err
	}
	if !loaded.Config.EncryptsDisk() {
		return argument.Wrong(remedy.Wrap(errors.New("disk-encryption is off"), "set it to tpm or peers"))
	}
	return start.create(loaded.Config)
}

func unlockDisk(c *cli.Context, v unlock.Vault, s Streams) error {
	secret := s.In
	if name := c.String("identity"); name == "" {
		return argument.Wrong(remedy.Wrap(errors.New("the owner's key is missing"), "name its file with --identity"))
	} else if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return fmt.Errorf("read the owner's key: %w", err)
		}
		defer func() { _ = file.Close() }()
		secret = file
	}
	if err := v.UnlockAsOwner(secret); err != nil {
		return err
	}
	_, err := fmt.Fprintf(s.Out, "%s is unlocked until its file system is unmounted.\n", v.DataDir)
	return err
}

func destroyDisk(c *cli.Context, v unlock.Vault, s Streams) error {
	if !c.Bool("yes") {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("all data in %s would be lost, even to the owner's key", v.DataDir), "confirm with --yes"))
	}
	if err := v.Destroy(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(s.Out, "The keys are destroyed. The data stays readable until the machine is switched off.")
	return err
}
