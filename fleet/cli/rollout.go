package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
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
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/printable"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func fleetRollout(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "rollout",
		Usage: "inspect, hold, resume, promote, retry and undo rollouts",
		Subcommands: []*cli.Command{
			rolloutList(s), withRolloutWait(s, rolloutShow(s)),
			rolloutSteer(s, "hold", "keep the release from all sites that have not activated it yet", func(*api.Rollout, *cli.Context) (hubapi.Steering, string, error) {
				return hubapi.Steering{Hold: new(true)}, "held", nil
			}),
			rolloutSteer(s, "resume", "continue a held, halted or undone rollout; earlier failures no longer count", func(r *api.Rollout, _ *cli.Context) (hubapi.Steering, string, error) {
				if r.Status.State == api.RolloutUndone {
					return hubapi.Steering{Hold: new(false), Undo: new("")}, "resumed", nil
				}
				if !r.Spec.Hold {
					return hubapi.Steering{}, "", remedy.Wrap(fmt.Errorf("%s is neither held nor halted: it is %s", r.Name, r.Status.State),
						"see which rollout is stopped: atoll fleet rollout list; after a rollback at a site: atoll fleet rollout retry %s", r.Name)
				}
				said := "resumed"
				if sites := r.Status.Totals; sites.Failed > 0 && sites.Healthy == 0 {
					said += fmt.Sprintf(", although it is healthy at no site; all others and new ones get it, until you run `atoll fleet rollout undo %s`", r.Name)
				}
				return hubapi.Steering{Hold: new(false)}, said, nil
			}),
			rolloutSteer(s, "promote", "pass the current wave without waiting for its sites, bake time or approval", func(r *api.Rollout, _ *cli.Context) (hubapi.Steering, string, error) {
				if slices.Contains([]string{api.RolloutDone, api.RolloutSuperseded, api.RolloutUndone}, r.Status.State) {
					return hubapi.Steering{}, "", fmt.Errorf("%s has no wave to promote: it is %s", r.Name, r.Status.State)
				}
				said := fmt.Sprintf("wave %d passes", r.Status.Wave+1)
				if r.Status.Wave == len(r.Status.Waves)-1 {
					said = "the last wave passes once its sites have settled; until then it can halt"
				}
				if r.Spec.Hold {
					said = fmt.Sprintf("it stays %s; once it is resumed, %s", r.Status.State, said)
				}
				return hubapi.Steering{Promote: new(r.Status.Wave + 1)}, said, nil
			}),
			rolloutSteer(s, "undo", "roll the rollout's apps back at all sites at once", func(r *api.Rollout, c *cli.Context) (hubapi.Steering, string, error) {
				undo, said, err := undoOf(r, c.String("to"))
				undo.Anyway = c.Bool("yes")
				return undo, said, err
			}, &cli.StringFlag{Name: "to", Usage: "release to send to all sites; if omitted, the last approved release that did not fail everywhere"},
				&cli.BoolFlag{Name: "yes", Usage: "send the release although it has failed, or was halted, held or undone"}),
			rolloutRetry(s), rolloutOverride(s),
		},
	}
}

const maxListedApps = 5

func rolloutList(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "list",
		Usage:       "list rollouts, newest last",
		Description: "A terminal shows no finished rollouts without apps. -o wide lists all, with the apps that each still has.\n\nExample:\n\n   atoll fleet rollout list",
		Flags:       hubFlags(teamFilterFlag(), outputFlag(listFormats+" wide")),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			list, err := h.Rollouts(c.Context, "")
			if err != nil {
				return err
			}
			if !c.IsSet("output") && term.IsTerminal(s.Out) {
				list = slices.DeleteFunc(list, changesNothing)
			}
			slices.SortFunc(list, func(a, b api.Rollout) int { return cmp.Compare(a.Name, b.Name) })
			meta := func(r api.Rollout) metav1.ObjectMeta { return r.ObjectMeta }
			header, wide := "ROLLOUT\tSTATE\tWAVE\tSITES\tHEALTHY\tFAILED\tMESSAGE", c.String("output") == "wide"
			if wide {
				header = strings.Replace(header, "\t", "\tAPPS\t", 1)
			}
			return printByTeam(c, s, h, header, list, meta, func(r api.Rollout) []any {
				row := []any{r.Name, r.Status.State, fmt.Sprintf("%d/%d", r.Status.Wave+1, max(len(r.Status.Waves), 1)),
					r.Status.Totals.Sites, r.Status.Totals.Healthy, r.Status.Failures, r.Status.Message}
				if wide {
					return slices.Insert(row, 1, any(cmp.Or(prose.Some(r.OwnApps(), maxListedApps), "-")))
				}
				return row
			})
		}),
	}
}

// changesNothing reports whether a rollout has only passed on a release's name, as one does for each push of a team.
func changesNothing(r api.Rollout) bool {
	ended := r.Status.State == api.RolloutDone || r.Status.State == api.RolloutSuperseded
	return ended && hasNoApps(&r) && editedSite(&r) == "" && !r.Spec.Hold
}

func rolloutShow(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "show",
		Usage:       "show the progress of a rollout, and its failures with their causes, images and logs",
		ArgsUsage:   "NAME",
		Description: "Examples:\n\n   atoll fleet rollout show r-000012\n   atoll fleet rollout show r-000012 -o json",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: withHubAndName("rollout", func(c *cli.Context, h *hubclient.Client, name string) error {
			r, err := h.Rollout(c.Context, name)
			if err != nil {
				return err
			}
			d := readRolloutDetails(c.Context, s.Err, h, r)
			return printAs(s, c.String("output"), d, d.print)
		}),
	}
}

func printRollout(w io.Writer, r *api.Rollout) error {
	st := r.Status
	apps := describeApps(r)
	if team := r.Labels[api.LabelTeam]; team != "" {
		apps += " of team " + team
	}
	state := st.State + ": " + afterState(st.Message)
	if halt, halted := statustext.ParseHalt(st.Message); halted {
		state = st.State + " " + halt.Account()
	}
	fmt.Fprintf(w, "%s  release %s, %s\n%s\n", r.Name, r.Spec.Release, apps, state)
	// The hub's reason for a halt is the message of that moment, and further sites may have failed since.
	if _, byHub := statustext.HubHalt(r.Spec.Reason, st.By); r.Spec.Reason != "" && !byHub {
		fmt.Fprintf(w, "reason: %s", printable.Line(r.Spec.Reason))
		if st.By != "" {
			fmt.Fprintf(w, " (%s)", st.By)
		}
		fmt.Fprintln(w)
	}
	for _, app := range slices.Sorted(maps.Keys(st.Replaced)) {
		fmt.Fprintf(w, "%s has changed again, and now belongs to %s\n", app, st.Replaced[app])
	}
	if r.Spec.Override {
		fmt.Fprintln(w, "the rollout overrides windows, freezes and sites' holds")
	}
	if st.HaltAt > 0 && st.State != api.RolloutHalted {
		fmt.Fprintf(w, "%s; the rollout halts at %d\n", prose.Count(st.Failures, "failure"), st.HaltAt)
	}
	if to := st.DefaultUndo(); to != "" && (!hasNoApps(r) || editedSite(r) != "") && !lostAllApps(r) {
		fmt.Fprintf(w, "undo rolls back to %s%s\n", to, undoNote(r))
	}
	fmt.Fprintln(w, retryLines(r))
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "WAVE\tSITES\tWAITING\tSTAGING\tSTAGED\tCHANGING\tHEALTHY\tROLLED BACK\tFAILED\tOFFLINE\tPOSTPONED\tNOTE")
	row := func(name string, n api.SiteCounts, note string) {
		printable.Rowf(tw, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", name, n.Sites, n.Waiting, n.Staging, n.Staged, n.Changing, n.Healthy,
			n.RolledBack, n.Failed, n.Unreachable, n.Postponed, note)
	}
	for i, wave := range st.Waves {
		row(cmp.Or(wave.Name, fmt.Sprint(i+1)), wave.SiteCounts, waveNote(wave))
	}
	if st.Later.Sites > 0 {
		row("later", st.Later, "joined or changed after the rollout started")
	}
	row("all", st.Totals, "")
	return tw.Flush()
}

func waveNote(w api.WaveStatus) string {
	switch {
	case w.EndedAt != nil:
		return "passed " + w.EndedAt.UTC().Format(time.RFC3339)
	case w.BakeUntil != nil:
		return "bakes until " + w.BakeUntil.UTC().Format(time.RFC3339)
	case w.StartedAt != nil:
		return "since " + w.StartedAt.UTC().Format(time.RFC3339)
	}
	return ""
}

// rolloutSteer is a command that patches a rollout's spec, as kubectl patch could.
func rolloutSteer(s Streams, verb, usage string, change func(*api.Rollout, *cli.Context) (hubapi.Steering, string, error), more ...cli.Flag) *cli.Command {
	return &cli.Command{
		Name:      verb,
		Usage:     usage,
		ArgsUsage: "NAME",
		Description: "The change takes effect within seconds. The hub's audit log records the user and the reason.\nWithout --reason, the command prompts for one on a terminal.\n\n" +
			fmt.Sprintf("Example:\n\n   atoll fleet rollout %s r-000012 --reason \"checkout pods restart\"", verb),
		Flags: hubFlags(append(more, cmdline.FleetReason("reason, saved in the rollout and the audit log; required"),
			&cli.Int64Flag{Name: "generation", Usage: "refuse if an order or a halt came after the rollout's metadata.generation was `N`; a hold is never refused"})...),
		Action: withHubAndName("rollout", func(c *cli.Context, h *hubclient.Client, name string) error {
			r, all, err := rolloutToSteer(c.Context, s.Err, h, name)
			if err != nil {
				return err
			}
			spec, said, err := change(r, c)
			if err != nil {
				return err
			}
			if spec.Reason, err = reasonFrom(s, c.String("reason"), term.IsTerminal(s.In)); err != nil {
				return err
			}
			if spec.Generation = c.Int64("generation"); spec.Generation == 0 && strings.TrimSpace(c.String("reason")) == "" {
				spec.Generation = r.Generation // the prompt may have been open for long
			}
			if err := h.Steer(hubclient.WithWarnings(c.Context, s.Err), r.Name, spec); err != nil {
				return fmt.Errorf("%s rollout %s: %w", verb, name, err)
			}
			if spec.Undo != nil && *spec.Undo != "" {
				said = nameOwnVersion(c.Context, h, r, *spec.Undo, said) + repairUndo(c.Context, s, h, r, spec)
			}
			fmt.Fprintf(s.Out, "%s: %s\n", r.Name, withOtherRollouts(said, verb, r, all))
			return nil
		}),
	}
}

// rolloutNow reads a rollout to change, and all others. It refuses a superseded one, because no site would follow the change.
func rolloutNow(ctx context.Context, h *hubclient.Client, name string) (*api.Rollout, []api.Rollout, error) {
	r, err := h.Rollout(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	all, err := h.Rollouts(ctx, hubapi.LabelRelease+hubapi.NotEmpty)
	if err != nil {
		return nil, nil, err
	}
	if lostAllApps(r) {
		successors := slices.Compact(slices.Sorted(maps.Values(r.Status.Replaced)))
		return nil, nil, remedy.Wrap(fmt.Errorf("%s is superseded by a newer release", name), "its apps now belong to %s", prose.List(successors))
	}
	for i := range all {
		other := &all[i]
		// Before 0.5, the rollout of all other apps is made last: with it the newer release has taken over.
		if len(other.Spec.Apps) == 0 && other.Spec.Release > r.Spec.Release {
			return nil, nil, remedy.Wrap(fmt.Errorf("%s is superseded by a newer release", name), "%s", chooseNewest(all))
		}
	}
	return r, all, nil
}

// reasonFrom returns the reason for changing a rollout. The audit log needs one, so an empty reason is an error.
func reasonFrom(s Streams, given string, ask bool) (string, error) {
	reason := strings.TrimSpace(given)
	if reason == "" && ask {
		fmt.Fprint(s.Err, "Reason (saved in the rollout and the audit log): ")
		line, err := bufio.NewReader(s.In).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return "", fmt.Errorf("read the reason: %w", err)
		}
		reason = strings.TrimSpace(line)
	}
	if reason == "" {
		return "", argument.Wrong(remedy.Wrap(errors.New("no reason is given"), `give one for the audit log: --reason "checkout pods restart"`))
	}
	return reason, nil
}

func fleetWhy(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "why",
		Usage:       "explain why a site is not on the newest release",
		ArgsUsage:   "SITE",
		Description: "Examples:\n\n   atoll fleet why store-0421\n   atoll fleet why store-0421 --app pos",
		Flags: hubFlags(
			&cli.StringFlag{Name: "app", Usage: "explain this app only"},
			outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error {
			site, err := oneArgument(c, "site")
			if err != nil {
				return err
			}
			if site == "" {
				return argument.Wrong(errors.New("name a site"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			why, err := h.Why(c.Context, site, c.String("app"))
			if err != nil {
				return err
			}
			return printAs(s, c.String("output"), why, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, why.Why)
				if why.Trade.Troubled() || !why.Trade.Current() {
					printVerdict(w, site, why.Trade)
				}
				return err
			})
		},
	}
}
