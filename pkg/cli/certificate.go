package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// placesOf finds folders and files as the node on this machine would: flag, configuration file, environment, default. With an error, such as a file that only
// root can read, they are as good as they can be known.
func placesOf(c *cli.Context) (config.Config, error) {
	in := config.NewInput(c, "", os.Environ(), os.Hostname)
	in.Args = nil // arguments are the command's own, such as the id of a token
	loaded, err := config.Load(in.AsService(config.ServiceFile))
	if err != nil {
		return loaded.Config, argument.Wrong(err)
	}
	return loaded.Config, nil
}

func dataDirOf(c *cli.Context) (string, error) {
	cfg, err := placesOf(c)
	return cfg.DataDir, err
}

func certificateCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "certificate",
		Usage: "check or rotate the certificates of this node",
		Subcommands: []*cli.Command{
			{
				Name:        "check",
				Usage:       "list all certificates with their expiry; exit code 3 if one needs attention",
				Description: "Examples:\n\n   sudo atoll certificate check\n   sudo atoll certificate check -o json",
				Flags:       append([]cli.Flag{cmdline.Output("json")}, config.FlagsNamed("data-dir")...),
				Action: func(c *cli.Context) error {
					dir, err := dataDirOf(c)
					if err != nil {
						return err
					}
					return printCertificates(s, pki.Check(dir, time.Now()), c.String("output"))
				},
			},
			{
				Name:        "rotate",
				Usage:       "issue new keys and certificates; a running node does so within a minute, without a restart",
				Description: "Example:\n\n   sudo atoll certificate rotate",
				Flags:       config.FlagsNamed("data-dir"),
				Action: func(c *cli.Context) error {
					dir, err := dataDirOf(c)
					if err != nil {
						return err
					}
					if err := pki.Rotate(dir); err != nil {
						return err
					}
					fmt.Fprintln(s.Err, "A running node issues new certificates within a minute, a stopped node when it starts. The CAs do not change.")
					return nil
				},
			},
		},
	}
}

func printCertificates(s Streams, infos []pki.Info, format string) error {
	if format == "json" {
		out := json.NewEncoder(s.Out)
		out.SetIndent("", "  ")
		if err := out.Encode(infos); err != nil {
			return err
		}
	} else {
		tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(tw, "CERTIFICATE\tSTATE\tDAYS\tEND\tSUBJECT")
		for _, i := range infos {
			printable.Rowf(tw, "%s\t%s\t%d\t%s\t%s\n", i.Name, i.State, i.Days, i.NotAfter.Format(time.DateOnly), i.Subject)
		}
		if err := tw.Flush(); err != nil {
			return err
		}
	}
	for _, i := range infos {
		if i.State != pki.StateOK && i.State != pki.StateDue {
			return errProblems
		}
	}
	return nil
}
