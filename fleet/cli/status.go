package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
)

func fleetStatus(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "summarise the fleet's sites, newest release, apps and alerts",
		Description: "With --watch, follow the newest release until each of its rollouts is done, halted, held or undone.\n" +
			"The exit code is then 3 unless all of them are done, and the last lines name the failed sites, the cause and the\n" +
			"next command. A terminal shows each wave's progress. Without a terminal, each change prints one line, and the\n" +
			"explanation goes to standard error.\n\n" +
			"Examples:\n\n   atoll fleet status\n   atoll fleet status --watch\n   atoll fleet status --watch -o json",
		Flags: hubFlags(
			cmdline.Wait("keep updating until the rollouts of the newest release have ended"),
			cmdline.Timeout(0),
			outputFlag(allFormats),
		),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			warnOfTimeoutWithoutWait(c, s)
			if c.Bool("wait") {
				return cmdline.WithinTimeout(c, func(ctx context.Context) error { return watchStatus(ctx, s, c.String("output"), h) })
			}
			st, err := h.Status(c.Context)
			if err != nil {
				return err
			}
			report := statusReport{Status: st}
			if list, err := h.Alerts(c.Context); err != nil {
				fmt.Fprintf(s.Err, "Warning: alerts, halted runs and halted host updates are not shown: %v\n", err)
			} else {
				report.Alerts = new(alertapi.Summarize(list.Alerts))
			}
			return printAs(s, c.String("output"), report, report.print)
		}),
	}
}

// statusReport is the hub's status with the user's alerts.
type statusReport struct {
	hubapi.Status
	Alerts *alertapi.Summary `json:"alerts,omitempty"`
}

// print puts the alerts last, where a terminal shows them.
func (r statusReport) print(w io.Writer) error {
	if err := printStatus(w, r.Status); err != nil || r.Alerts == nil || r.Alerts.Firing == 0 {
		return err
	}
	a := r.Alerts
	counts := fmt.Sprintf("%s firing: %d critical, %d acknowledged", prose.Count(a.Firing, "alert"), a.Critical, a.Acknowledged)
	switch {
	case a.Recovering == a.Firing:
		counts = prose.Count(a.Recovering, "alert") + " recovering"
	case a.Recovering > 0:
		counts += fmt.Sprintf(", %d recovering", a.Recovering)
	}
	fmt.Fprintf(w, "\n%s; see `atoll fleet alerts`\n", counts)
	for _, text := range a.Halted {
		fmt.Fprintln(w, text)
	}
	return nil
}

// newestProgress counts the newest release's sites, including those that are not assigned it yet.
func newestProgress(st hubapi.Status) sites.Progress {
	n := st.Releases[st.Newest]
	n.Sites = max(n.Sites, st.Targeted)
	return n
}

func progressLine(st hubapi.Status) string {
	n := newestProgress(st)
	line := fmt.Sprintf("%s: %d of %s active, %d with failures", st.Newest, n.Active, prose.Count(n.Sites, "site"), n.Failed)
	if n.Away > 0 { // a zero would seem to contradict the fleet's count of offline sites
		line += ", assigned to " + prose.Count(n.Away, "offline site")
	}
	return line
}

// unfinished are the rollouts that have not brought the newest release everywhere.
func unfinished(st hubapi.Status) []hubapi.Rollout {
	return slices.DeleteFunc(slices.Clone(st.Rollouts), func(r hubapi.Rollout) bool { return r.State == api.RolloutDone })
}

func rolloutLine(r hubapi.Rollout) string {
	line := r.Name + ": " + r.State
	halt, halted := statustext.ParseHalt(r.Message)
	if halted && r.State == api.RolloutHalted {
		line += " " + halt.Account()
	} else if r.Message != "" {
		line += ", " + afterState(r.Message)
	}
	if r.Apps != "" {
		line += " (" + r.Apps + ")"
	}
	return line
}

func sourceLine(p hubapi.SourceProblem) string {
	if p.Refused == nil {
		return fmt.Sprintf("source %s has failed: %s", p.Source, wire.OneLine(p.Message))
	}
	return fmt.Sprintf("source %s: the hub refused commit %s: %s", p.Source, prose.ShortCommit(p.Refused.Commit), wire.OneLine(p.Refused.Reason))
}

// afterState returns a rollout's message for a line that has already named the state.
func afterState(message string) string { return strings.TrimPrefix(message, "undone: ") }

func printStatus(w io.Writer, st hubapi.Status) error {
	fmt.Fprintf(w, "%s: %d connected, %d offline, %d never connected, %d revoked%s\n", prose.Count(st.Total, "site"),
		st.Sites[api.PhaseConnected], st.Sites[api.PhaseAway], st.Sites[api.PhasePending], st.Sites[api.PhaseRevoked], unknownSites(st))
	printRegions(w, st.Regions)
	printParent(w, st.Parent)
	printVerdictCounts(w, st.Trade)
	if st.Newest != "" {
		fmt.Fprintf(w, "newest release %s\n", progressLine(st))
	}
	for _, problem := range st.Sources {
		fmt.Fprintln(w, sourceLine(problem))
	}
	printWaits(w, st)
	for _, r := range st.Rollouts {
		if r.State != api.RolloutDone || r.Hold {
			fmt.Fprintln(w, rolloutLine(r))
		}
	}
	printHubBackup(w, st.Backup)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(st.Apps) > 0 {
		fmt.Fprintln(tw, "\nAPP\tSITES\tREADY\tPENDING\tFAILED")
	}
	for _, name := range slices.Sorted(maps.Keys(st.Apps)) {
		n := st.Apps[name]
		printable.Rowf(tw, "%s\t%d\t%d\t%d\t%d\n", name, n.Total, n.Ready, n.Pending, n.Failed)
	}
	if err := tw.Flush(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(st.Kept)) {
		fmt.Fprintf(w, "%s is removed, but objects of it are kept at %s: atoll fleet app show %[1]s\n", name, prose.Count(st.Kept[name], "site"))
	}
	for i, t := range st.Troubles {
		if i == 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "%s: %s\n", t.Site, t.Message)
	}
	return nil
}

func fleetApp(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "app",
		Usage: "inspect apps, and import one from a Compose file",
		Subcommands: []*cli.Command{
			appImport(s),
			{
				Name:        "list",
				Usage:       "list apps",
				Description: "Example:\n\n   atoll fleet app list",
				Flags:       hubFlags(teamFilterFlag(), outputFlag(listFormats)),
				Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
					list, err := h.Apps(c.Context)
					if err != nil {
						return err
					}
					meta := func(a api.App) metav1.ObjectMeta { return a.ObjectMeta }
					return printByTeam(c, s, h, "APP\tENGINE\tRELEASE\tVARIANTS\tSITES\tREADY\tFAILED", list, meta, func(a api.App) []any {
						return []any{a.Name, a.Spec.Engine, a.Status.Release, len(a.Status.Variants), a.Status.Sites.Total, a.Status.Sites.Ready, a.Status.Sites.Failed}
					})
				}),
			},
			{
				Name:        "show",
				Usage:       "show the status of an app on each site",
				ArgsUsage:   "NAME",
				Description: "Examples:\n\n   atoll fleet app show pos\n   atoll fleet app show --state failed pos",
				Flags: hubFlags(
					&cli.StringSliceFlag{Name: "state", Usage: "only sites in this state: healthy, progressing, waiting, pending, held, rolledBack, degraded or failed"},
					outputFlag(allFormats),
				),
				Action: withHubAndName("app", func(c *cli.Context, h *hubclient.Client, name string) error {
					list, err := h.AppSites(c.Context, name, c.StringSlice("state"))
					if err != nil {
						return err
					}
					if len(list) == 0 && !c.IsSet("state") {
						fmt.Fprintf(s.Err, "Warning: no site reports an app %q; `atoll fleet app list` shows the apps\n", name)
					}
					return printList(c, s, "SITE\tSTATE\tBUNDLE\tIMAGES\tSINCE\tWHY", list, func(a hubapi.AppStatus) []any {
						return []any{a.Site, a.State, a.Bundle.Short(), imageTags(a.Images), a.Since.Format(time.RFC3339), a.Text}
					})
				}),
			},
		},
	}
}

func fleetRelease(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "release",
		Usage: "inspect releases",
		Subcommands: []*cli.Command{
			releaseShow(s),
			releaseList(s),
		},
	}
}

func releaseShow(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "show",
		Usage:       "show the contents and progress of a release",
		ArgsUsage:   "NAME",
		Description: "`atoll fleet diff NAME` shows what it changes.\n\nExample:\n\n   atoll fleet release show r-000012",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: withHubAndName("release", func(c *cli.Context, h *hubclient.Client, name string) error {
			r, err := h.Release(c.Context, name)
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), r, func(w io.Writer) error { return printRelease(w, r) })
		}),
	}
}

func printRelease(w io.Writer, r *api.Release) error {
	source := cmp.Or(r.Labels[api.LabelTeam], r.Spec.Source)
	fmt.Fprintf(w, "%s: commit %s of %s by %s, pushed by %s at %s\n%s\n", r.Name, r.Spec.ShortCommit, source, r.Spec.Author, r.Spec.PushedBy,
		r.CreationTimestamp.UTC().Format(time.RFC3339), r.Spec.Title)
	if r.Spec.SignedBy != "" {
		fmt.Fprintln(w, "Signed by", r.Spec.SignedBy)
	}
	for _, c := range r.Spec.Commits {
		fmt.Fprintf(w, "%s at %s\n", c.Source, prose.ShortCommit(c.Commit))
	}
	fmt.Fprintf(w, "%d of %s active, %d with failures, %d offline\n\n", r.Status.Active, prose.Count(r.Status.Sites, "assigned site"), r.Status.Failed, r.Status.Away)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "APP\tBUNDLE\tBYTES\tSITES")
	for _, app := range r.Spec.Apps {
		for _, v := range app.Variants {
			printable.Rowf(tw, "%s\t%s\t%d\t%d\n", app.Name, wire.Digest(v.Digest).Short(), v.SizeBytes, v.Sites)
		}
	}
	return tw.Flush()
}
