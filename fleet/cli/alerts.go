package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/remedy"
)

// shownProblems is how many problems of one alert are printed without --all.
const shownProblems = 5

func alertSiteFlags(more ...cli.Flag) []cli.Flag {
	return hubFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "site", Usage: "only the problems of this site"}, cmdline.Selector("only the problems of some sites"),
	}, more...)...)
}

func fleetAlerts(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "alerts",
		Usage: "list the alerts that are firing, with what to do about each",
		Description: "Critical alerts come first. A user with grants sees the alerts about the granted sites and about rollouts.\n\n" +
			"Examples:\n\n   atoll fleet alerts\n   atoll fleet alerts --severity critical --unacknowledged --sites region=south\n   atoll fleet alerts -o json",
		Flags: alertSiteFlags(
			&cli.StringSliceFlag{Name: "type", Usage: "only alerts of this type, such as NodeDown"},
			&cli.StringFlag{Name: "severity", Usage: "only critical alerts, or only those of the severity warning"},
			&cli.BoolFlag{Name: "unacknowledged", Usage: "only alerts that nobody has acknowledged"},
			&cli.BoolFlag{Name: "all", Usage: "print up to 200 problems of each alert instead of 5"}, outputFlag(allFormats),
		),
		Action:      func(c *cli.Context) error { return listAlerts(c, s) },
		Subcommands: []*cli.Command{acknowledgeAlert(s)},
	}
}

func listAlerts(c *cli.Context, s Streams) error {
	if c.Args().Present() {
		return argument.Wrong(remedy.Wrap(fmt.Errorf("unexpected argument %q", c.Args().First()), "see `%s --help`", c.Command.HelpName))
	}
	query := alertapi.Query{
		Site: c.String("site"), Selector: c.String("sites"), Types: c.StringSlice("type"), Severity: c.String("severity"),
		Unacknowledged: c.Bool("unacknowledged"),
	}
	if _, err := query.Check(); err != nil {
		return argument.Wrong(err)
	}
	h, err := connectHub(c)
	if err == nil && query.Site != "" { // a misspelt site would seem to have no alert
		_, err = h.Site(c.Context, query.Site)
	}
	if err != nil {
		return err
	}
	list, err := h.FindAlerts(c.Context, query)
	if err != nil {
		return err
	}
	if list.Receivers == 0 {
		fmt.Fprintln(s.Err, "The hub has no Receiver, so nobody is notified: see `atoll fleet receiver --help`.")
	}
	return printAs(s, c.String("output"), list, func(w io.Writer) error {
		if list.Filtered && len(list.Alerts) == 0 {
			_, err := fmt.Fprintln(w, "No firing alert matches.")
			return err
		}
		return printAlerts(w, list.Alerts, c.Bool("all"))
	})
}

func acknowledgeAlert(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "ack",
		Aliases:   []string{"acknowledge"},
		Usage:     "acknowledge an alert, so that others see that you attend to it",
		ArgsUsage: "ID",
		Description: "The acknowledgement ends when the alert is resolved, becomes critical or gains a problem. Receivers are still\n" +
			"notified. You need the role operator at the alert's sites.\n\n" +
			"Example:\n\n   atoll fleet alerts ack 5c1e0b7d9a3f4e21 --reason \"a technician is on the way\"",
		Flags: alertSiteFlags(reasonFlag(), outputFlag(allFormats)),
		Action: func(c *cli.Context) error {
			id, err := oneArgument(c, "alert")
			if err != nil {
				return err
			}
			reason, err := hostReason(c)
			if err != nil {
				return err
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			a, err := h.AcknowledgeAlert(c.Context, id, alertapi.Query{Site: c.String("site"), Selector: c.String("sites")}, reason)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), a, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "acknowledged %s: %s\n", a.Type, a.Summary)
				return err
			})
		},
	}
}

func printAlerts(w io.Writer, alerts []alertapi.Alert, all bool) error {
	var blocks []string
	for i := range alerts {
		a := &alerts[i]
		lines := []string{fmt.Sprintf("%s %s: %s%s", strings.ToUpper(a.Severity), a.Type, a.Summary, recovering(a.Count == 1 && a.Problems[0].Recovering))}
		lines = append(lines, "ID:    "+a.ID)
		if !a.Since.IsZero() {
			lines = append(lines, fmt.Sprintf("Since: %s (%s)", a.Since.UTC().Format(time.RFC3339), ago(a.Since)))
		}
		if ack := a.Acknowledged; ack != nil {
			lines = append(lines, fmt.Sprintf("Acknowledged by %s at %s: %s", wire.OneLine(ack.By), ack.At.UTC().Format(time.RFC3339), ack.Reason))
		}
		if shown := a.Problems; a.Count > 1 || a.Type == alertapi.RunHalted || a.Type == alertapi.HostUpdateHalted {
			if !all {
				shown = shown[:min(len(shown), shownProblems)]
			}
			for _, p := range shown {
				lines = append(lines, "- "+p.String()+recovering(p.Recovering))
			}
			if more := a.Count - len(shown); more > 0 {
				lines = append(lines, fmt.Sprintf("- and %d more", more))
			}
		}
		blocks = append(blocks, strings.Join(append(lines, "Try:   "+a.Remedy), "\n  "))
	}
	_, err := fmt.Fprintln(w, cmp.Or(strings.Join(blocks, "\n\n"), "No alert is firing."))
	return err
}

func recovering(is bool) string {
	if is {
		return " (recovering)"
	}
	return ""
}

func fleetReceiver(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "receiver",
		Usage: "inspect and test the destinations of alerts (admin only)",
		Description: "Create a Receiver with kubectl, with spec.webhook.url or spec.alertmanager.url. `kubectl explain receiver.spec`\n" +
			"describes its fields.",
		Subcommands: []*cli.Command{{
			Name:        "list",
			Usage:       "list receivers, and why deliveries fail",
			Description: "Example:\n\n   atoll fleet receiver list",
			Flags:       hubFlags(outputFlag(allFormats)),
			Action: func(c *cli.Context) error {
				h, err := connectHub(c)
				if err != nil {
					return err
				}
				receivers, err := h.Receivers(c.Context)
				if err != nil {
					return err
				}
				check := newSelectorCheck(c.Context, h, s.Err)
				for _, r := range receivers {
					check.warn("receiver "+r.Name, r.Spec.Selector)
				}
				return printAs(s, c.String("output"), receivers, func(w io.Writer) error { return printReceivers(w, receivers) })
			},
		}, {
			Name:        "test",
			Usage:       "have the hub send a test alert, and print the outcome",
			ArgsUsage:   "NAME",
			Description: "The alert has the type Test and the severity warning.\n\nExample:\n\n   atoll fleet receiver test on-call",
			Flags:       hubFlags(),
			Action: func(c *cli.Context) error {
				name, err := oneArgument(c, "receiver")
				if err != nil {
					return err
				}
				h, err := connectHub(c)
				if err != nil {
					return err
				}
				if err := h.TestReceiver(c.Context, name); err != nil {
					return fmt.Errorf("test receiver %s: %w", name, err)
				}
				// A test alert ignores the selector, so its arrival does not show that real alerts will arrive.
				receivers, _ := h.Receivers(c.Context) // a test does not need the right to list
				for _, r := range receivers {
					if r.Name == name {
						newSelectorCheck(c.Context, h, s.Err).warn("receiver "+name, r.Spec.Selector)
					}
				}
				_, err = fmt.Fprintf(s.Out, "receiver %s accepted the test alert\n", name)
				return err
			},
		}},
	}
}

// printReceivers leaves out URLs, which may be credentials.
func printReceivers(w io.Writer, receivers []api.Receiver) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "NAME\tKIND\tSITES\tSTATE\tQUEUED\tDROPPED\tDELIVERED\tMESSAGE")
	for i := range receivers {
		r, kind, sites := &receivers[i], "webhook", "all"
		if r.Spec.Alertmanager != nil {
			kind = "alertmanager"
		}
		if selector, err := metav1.LabelSelectorAsSelector(r.Spec.Selector); err == nil {
			sites = cmp.Or(selector.String(), sites)
		}
		st, delivered := &r.Status, time.Time{}
		if st.DeliveredAt != nil {
			delivered = st.DeliveredAt.Time
		}
		printable.Rowf(tw, "%s\t%s\t%s\t%s\t%d\t%d\t%s\t%s\n", r.Name, kind, sites, cmp.Or(st.State, api.ReceiverUntested), st.Queued, st.Dropped, ago(delivered), st.Message)
	}
	return tw.Flush()
}
