package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/contract/diagnose"
	"github.com/atollhq/atoll/internal/term"
)

func siteDiagnose(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "diagnose",
		Usage:     "check every node of a site, and save their status, logs, events and settings without secrets",
		ArgsUsage: "SITE",
		Description: "Names the cause when disk, clock, uplink, DNS or pod network is broken; the exit code is then 3.\n" +
			"Needs the role operator at the site.\n\n" +
			"Examples:\n\n   atoll fleet site diagnose store-0421 --to store-0421.tar.gz",
		Flags: hubFlags(
			&cli.StringFlag{Name: "to", Usage: "`FILE` for the archive, or - for standard output", DefaultText: "atoll-diagnose-NAME-TIME.tar.gz"},
			&cli.BoolFlag{Name: "no-pod-logs", Usage: "leave out the logs of pods, which may hold customers' data"},
		),
		Action: withHubAndName("site", func(c *cli.Context, hub *hubclient.Client, name string) error {
			fmt.Fprintf(s.Err, "Checking the nodes of %s. This changes nothing and is safe to interrupt.\n", name)
			archive, err := hub.Diagnose(c.Context, name, diagnose.Request{NoPodLogs: c.Bool("no-pod-logs")})
			if err != nil {
				return err
			}
			if err := archive.Deliver(cmp.Or(c.String("to"), diagnose.FileName(name, time.Now())), s.Data(), s.Err); err != nil {
				return err
			}
			if archive.Report.Count(diagnose.Broken) > 0 {
				return term.ErrProblems
			}
			return nil
		}),
	}
}
