package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/pkg/config"
)

func roleFlag() cli.Flag {
	return &cli.StringFlag{Name: "role", Usage: "server or agent; defaults to the installed role, else server"}
}

func roleOf(c *cli.Context) config.Role {
	if c.IsSet("role") {
		return config.Role(c.String("role"))
	}
	return config.ServiceRole(config.ServiceFile)
}

func configCommand(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "config",
		Usage: "inspect the settings of this node",
		Subcommands: []*cli.Command{{
			Name:  "view",
			Usage: "print every setting with its value and its source",
			Description: "With sudo, the output includes the flags and environment of the installed service, which only root can read.\n\n" +
				"Examples:\n\n   sudo atoll config view\n   atoll config view --role agent -o json",
			Flags: append([]cli.Flag{
				cmdline.Output("json"),
				roleFlag(),
			}, config.FlagsNamed("data-dir")...),
			Action: func(c *cli.Context) error {
				loaded, err := config.Load(config.NewInput(c, roleOf(c), os.Environ(), os.Hostname).AllOfService(config.ServiceFile))
				if loaded == nil {
					return argument.Wrong(err)
				}
				for _, w := range loaded.Warnings {
					fmt.Fprintln(s.Err, "Warning:", w)
				}
				values := loaded.View()
				if c.String("output") == "json" {
					out := json.NewEncoder(s.Out)
					out.SetIndent("", "  ")
					if err := out.Encode(values); err != nil {
						return err
					}
				} else {
					tw := tabwriter.NewWriter(s.Out, 0, 0, 2, ' ', 0)
					fmt.Fprintln(tw, "SETTING\tVALUE\tFROM")
					for _, v := range values {
						printable.Rowf(tw, "%s\t%s\t%s\n", v.Name, v.Value, v.Origin)
					}
					if err := tw.Flush(); err != nil {
						return err
					}
				}
				if err != nil {
					return argument.Wrong(err)
				}
				return nil
			},
		}},
	}
}
