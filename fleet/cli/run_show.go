package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	// runQuietFor is how long a run has to stand still before its remaining sites count as away.
	runQuietFor = 10 * time.Second
	// runAnswerWithin outlasts a restart of the hub, or a change of its leader.
	runAnswerWithin = 30 * time.Second
	runCellBytes    = 120
)

func runList(s Streams) *cli.Command {
	return &cli.Command{Name: "list", Usage: "list the runs", Flags: hubFlags(outputFlag(listFormats)), Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
		if c.Args().Present() {
			return argument.Wrong(remedy.Wrap(errors.New("this command takes no argument"), "use `atoll fleet run show` for one run"))
		}
		all, err := h.Runs(c.Context)
		if err != nil {
			return err
		}
		return printList(c, s, "RUN\tPHASE\tUSER\tCREATED\tSITES", all, func(r runapi.Run) []any {
			return []any{r.Name, r.Phase, runapi.Line(r.User), r.Created.Local().Format(time.DateTime), runCounts(r)}
		})
	})}
}

func runCounts(r runapi.Run) string {
	var counts []string
	for _, state := range runapi.States() {
		if n := r.Counts[state]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", n, state))
		}
	}
	return strings.Join(counts, ", ")
}

func printRunSummary(s Streams, r runapi.Run, err error) error {
	if err == nil {
		fmt.Fprintf(s.Out, "%s  %s: %s\n", r.Name, r.Phase, runCounts(r))
	}
	return err
}

// followRun returns when the run has ended or halted or, unless toTheEnd is set, only waits for sites that are away.
func followRun(ctx context.Context, h *hubclient.Client, name string, toTheEnd bool, log io.Writer) error {
	began, shown := time.Now(), ""
	for answered, busy := began, began; ; {
		r, err := h.Run(ctx, name, false)
		line := runCounts(r)
		_, unreachable := errors.AsType[*url.Error](err)
		switch {
		case err != nil && time.Since(answered) > runAnswerWithin && (!unreachable || !toTheEnd):
			return remedy.Wrap(err, "the run continues: see `atoll fleet run show %s`", name)
		case err != nil:
			line, busy = err.Error(), time.Now()
		case !r.Finished.IsZero(), r.Phase == runapi.PhaseHalted && r.Counts[runapi.Running]+r.Counts[runapi.Preparing] == 0:
			return nil
		case r.Counts[runapi.Running]+r.Counts[runapi.Preparing] > 0 || line != shown:
			busy = time.Now()
		case !toTheEnd && time.Since(busy) > runQuietFor:
			return nil
		}
		if err == nil {
			answered = time.Now()
		}
		if line != shown {
			shown = line
			fmt.Fprintf(log, "%6s  %s\n", time.Since(began).Round(time.Second), line)
		}
		if !retry.Sleep(ctx, time.Second) {
			return remedy.Wrap(fmt.Errorf("stopped following run %s, which continues", name), "run `atoll fleet run cancel %s` to stop it", name)
		}
	}
}

// showRun prints a run. After following it, the error says whether every site has succeeded.
func showRun(c *cli.Context, s Streams, h *hubclient.Client, r runapi.Run, follow bool) (err error) {
	if follow {
		err = cmdline.WithinTimeout(c, func(ctx context.Context) error { return followRun(ctx, h, r.Name, c.Bool("wait"), s.Err) })
		if err == nil {
			r, err = h.Run(c.Context, r.Name, true)
		}
		if err != nil {
			return err
		}
	}
	err = printAs(s, c.String("output"), r, func(w io.Writer) error {
		if err := printRun(w, r); err != nil || len(r.Results) != 1 || r.Results[0].LastLine == "" {
			return err
		}
		fmt.Fprintln(w)
		return printRunOutput(c, s, h, r.Name, r.Results[0].Site)
	})
	switch {
	case err != nil || !follow || r.Counts[runapi.Succeeded] == len(r.Results):
		return err
	case r.Phase == runapi.PhaseHalted:
		return remedy.Wrap(fmt.Errorf("run %s has halted at its limit of %s", r.Name, prose.Count(r.MaxFailures, "failure")),
			"read `atoll fleet run logs %s`, then cancel the run, or resume it with a higher --max-failures", r.Name)
	case r.Phase == runapi.PhaseHeld:
		return remedy.Wrap(fmt.Errorf("run %s is on hold", r.Name), "continue it with `atoll fleet run resume %s`", r.Name)
	case r.Finished.IsZero():
		return remedy.Wrap(fmt.Errorf("run %s still waits for some sites", r.Name), "follow it with `atoll fleet run show --wait %s`", r.Name)
	}
	return remedy.Wrap(fmt.Errorf("run %s has not succeeded at every site: %s", r.Name, runCounts(r)), "read `atoll fleet run logs %s`", r.Name)
}

// printRun puts the sites that need attention last, where a terminal shows them.
func printRun(w io.Writer, r runapi.Run) error {
	states, results := runapi.States(), slices.Clone(r.Results)
	slices.SortStableFunc(results, func(a, b runapi.Result) int { return slices.Index(states, b.State) - slices.Index(states, a.State) })
	err := printTable(w, "SITE\tSTATE\tEXIT\tTOOK\tMESSAGE OR LAST LINE", results, func(one runapi.Result) []any {
		exit, took := "-", "-"
		if one.ExitCode != nil {
			exit = fmt.Sprint(*one.ExitCode)
		}
		if !one.Started.IsZero() && !one.Finished.IsZero() {
			took = one.Finished.Sub(one.Started).Round(time.Second).String()
		}
		text := cmp.Or(one.Message, prose.Truncate(one.LastLine, runCellBytes))
		if one.Attempts > 1 {
			text = fmt.Sprintf("attempt %d: %s", one.Attempts, text)
		}
		return []any{one.Site, one.State, exit, took, text}
	})
	fmt.Fprintf(w, "\n%s  %s: %s\n", r.Name, r.Phase, runCounts(r))
	if last := r.Steered; last != nil {
		fmt.Fprintf(w, "Last action: %s by %s at %s, reason: %s\n",
			last.Action, runapi.Line(last.User), last.At.Local().Format("2006-01-02 15:04 MST"), cmp.Or(last.Reason, "none given"))
	}
	if r.Finished.IsZero() && !r.Expires.IsZero() {
		fmt.Fprintf(w, "No site starts after %s.\n", r.Expires.Local().Format("2006-01-02 15:04 MST"))
	}
	return err
}

// printRunOutput puts a site's name, and a container's if there are several, before each line. Notes go to stderr.
func printRunOutput(c *cli.Context, s Streams, h *hubclient.Client, name, site string) error {
	all, err := h.RunOutput(c.Context, name, site)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		fmt.Fprintln(s.Err, "Note: there is no output before a pod has ended")
	}
	return printAs(s, c.String("output"), all, func(w io.Writer) error {
		for _, one := range all {
			if len(one.Containers) == 0 {
				fmt.Fprintf(s.Err, "Note: %s has reported no output\n", one.Site)
			}
			for _, o := range one.Containers {
				source, prefix := one.Site, ""
				if len(one.Containers) > 1 {
					source += "/" + o.Container
				}
				if source != site {
					prefix = source + ": "
				}
				if o.Problem != "" {
					fmt.Fprintf(s.Err, "Note: %s could not read the whole log: %s\n", source, o.Problem)
				} else if o.Truncated {
					fmt.Fprintf(s.Err, "Note: the hub has only the end of the output of %s\n", source)
				} else if o.Text == "" {
					fmt.Fprintf(s.Err, "Note: the log of %s is empty\n", source)
				}
				for line := range strings.Lines(o.Text) {
					fmt.Fprintln(w, prefix+strings.TrimSuffix(line, "\n"))
				}
			}
		}
		return nil
	})
}
