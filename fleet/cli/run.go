package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
)

func runWaitFlag() cli.Flag {
	return cmdline.Wait("follow the run to its end, also for offline sites, and fail unless all sites succeed")
}

func fleetRun(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "run",
		Usage: "run a Job once at each of some sites, and show exit codes and output",
		Description: "The pod is created with the rights that you have through remote kubectl, and at most once per site unless the\n" +
			"Job sets backoffLimit. Offline sites run it when they return, until it expires. The command follows the\n" +
			"connected sites, and exits with 0 only if every site has succeeded. The run continues if it is interrupted.\n\n" +
			"Examples:\n\n   atoll fleet run -f job.yaml --sites region=south\n" +
			"   atoll fleet run -f job.yaml --sites gpu=yes --any 1\n   atoll fleet run -f job.yaml --all --at-once 100 --detach",
		Flags: hostSiteFlags(
			&cli.BoolFlag{Name: "all", Usage: "select all sites"},
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "a YAML or JSON file with one Job; - is standard input"},
			&cli.IntFlag{Name: "any", Usage: "run on only this many of the selected sites: the connected ones with the most free capacity"},
			&cli.IntFlag{Name: "at-once", Usage: "run at no more than this many sites at a time", Value: runapi.DefaultAtOnce},
			&cli.IntFlag{Name: "max-failures", Usage: "halt when this many sites have failed; 0 is no limit", Value: runapi.DefaultMaxFailures},
			&cli.DurationFlag{Name: "expires", Usage: "let no site start after this long; at most 336h", Value: runapi.DefaultExpiry},
			&cli.StringFlag{Name: "name", Usage: "the run's name, which the hub refuses a second time; default: the Job's, with a random suffix"},
			optionalReasonFlag(),
			cmdline.DryRun("show the sites, and run nothing"),
			&cli.BoolFlag{Name: "detach", Usage: "return at once"},
			runWaitFlag(), cmdline.Timeout(0), outputFlag(allFormats),
		),
		Action: func(c *cli.Context) error { return startRun(c, s) },
		Subcommands: []*cli.Command{
			runList(s),
			onRun("show", "show the result of a run at each site", func(c *cli.Context, h *hubclient.Client, name string) error {
				warnOfTimeoutWithoutWait(c, s)
				run, err := h.Run(c.Context, name, true)
				if err != nil {
					return err
				}
				return showRun(c, s, h, run, c.Bool("wait"))
			}, runWaitFlag(), cmdline.Timeout(0), outputFlag(allFormats)),
			onRun("logs", "print the output of the sites at which a run has ended", func(c *cli.Context, h *hubclient.Client, name string) error {
				return printRunOutput(c, s, h, name, c.String("site"))
			}, &cli.StringFlag{Name: "site", Usage: "print only this site's output, without its name before each line"}, outputFlag(allFormats)),
			runSteer(s, runapi.ActionHold, "let no further site start until the run is resumed; pods that run are left to end", reasonFlag()),
			runSteer(s, runapi.ActionResume, "continue a held run, or a halted one with a higher failure limit; failed sites are not tried again",
				optionalReasonFlag(), &cli.IntFlag{Name: "max-failures", Usage: "the new limit, which counts the failures so far; 0 is no limit"}),
			runSteer(s, runapi.ActionCancel, "let no further site start, and stop the pods that run", optionalReasonFlag()),
		},
	}
}

func optionalReasonFlag() cli.Flag {
	return cmdline.FleetReason("why you need this, for the audit log")
}

func runSteer(s Streams, action, usage string, flags ...cli.Flag) *cli.Command {
	return onRun(action, usage, func(c *cli.Context, h *hubclient.Client, name string) (err error) {
		q := runapi.Steer{Reason: strings.TrimSpace(c.String("reason"))}
		switch action {
		case runapi.ActionHold:
			q.Reason, err = hostReason(c)
		case runapi.ActionResume:
			q.MaxFailures, err = resumeLimit(c, h, name)
		}
		if err != nil {
			return err
		}
		run, err := h.SteerRun(c.Context, name, action, q)
		return printRunSummary(s, run, err)
	}, flags...)
}

// resumeLimit keeps the failure limit of a run that is only on hold.
func resumeLimit(c *cli.Context, h *hubclient.Client, name string) (int, error) {
	if c.IsSet("max-failures") {
		return c.Int("max-failures"), nil
	}
	run, err := h.Run(c.Context, name, false)
	if err == nil && run.Phase != runapi.PhaseHeld {
		err = argument.Wrong(remedy.Wrap(errors.New("a halted run needs a higher failure limit to resume"), "add --max-failures N, or 0 for no limit"))
	}
	return run.MaxFailures, err
}

// onRun returns a command whose argument names a run.
func onRun(name, usage string, act func(c *cli.Context, h *hubclient.Client, name string) error, flags ...cli.Flag) *cli.Command {
	return &cli.Command{Name: name, Usage: usage, ArgsUsage: "RUN", Flags: hubFlags(flags...), Action: func(c *cli.Context) error {
		run, err := oneArgument(c, "run")
		if err != nil {
			return err
		}
		h, err := connectHub(c)
		if err != nil {
			return err
		}
		return act(c, h, run)
	}}
}

func readJobFile(s Streams, file string) (*batchv1.Job, error) {
	in := s.In
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("read the Job: %w", err), "check the path after -f")
		}
		defer func() { _ = f.Close() }() // only read
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, runapi.MaxFileBytes+1))
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the Job: %w", err), "check the path after -f")
	}
	return render.ReadJob(file, data)
}

func runRequest(c *cli.Context, s Streams) (*runapi.Request, error) {
	q := &runapi.Request{
		Site: c.String("site"), Selector: strings.TrimSpace(c.String("sites")), All: c.Bool("all"), Any: c.Int("any"),
		AtOnce: c.Int("at-once"), MaxFailures: c.Int("max-failures"), ExpiresSeconds: int64(c.Duration("expires").Seconds()),
		Reason: c.String("reason"), DryRun: c.Bool("dry-run"),
	}
	var problem, advice string
	switch named := q.Site != "" || q.Selector != ""; {
	case c.Args().Present():
		problem, advice = fmt.Sprintf("there is no command %q", c.Args().First()), "give the Job with -f FILE, or see `atoll fleet run --help`"
	case c.String("file") == "":
		problem, advice = "a run needs a Job", "add -f FILE"
	case named == q.All, q.Site != "" && q.Selector != "": // an empty variable in a script must not select the whole fleet
		problem, advice = "it is unclear which sites are meant", "give one of --site NAME, --sites SELECTOR and --all"
	case c.IsSet("any") && q.Any < 1: // nor must a count of 0
		problem, advice = "--any is less than 1", "give a number of sites"
	case c.IsSet("timeout") && c.Bool("detach"):
		problem, advice = "--timeout contradicts --detach", "give one of them"
	case c.Bool("wait") && c.Bool("detach"):
		problem, advice = "--wait contradicts --detach", "give one of them"
	}
	if problem != "" {
		return nil, argument.Wrong(remedy.Wrap(errors.New(problem), "%s", advice))
	}
	job, err := readJobFile(s, c.String("file"))
	if err != nil {
		return nil, err
	}
	q.Job, q.Name = *job, cmp.Or(c.String("name"), runapi.Suffixed(cmp.Or(job.Name, job.GenerateName, "run"), rand.String(5)))
	return q, checkOutput(c)
}

func startRun(c *cli.Context, s Streams) error {
	q, err := runRequest(c, s)
	if err != nil {
		return err
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	run, err := h.CreateRun(c.Context, q)
	if err != nil {
		if _, unanswered := errors.AsType[*url.Error](err); unanswered {
			return remedy.Wrap(err, "the hub may have stored the run: try again with --name %s, which it accepts only once", q.Name)
		}
		return err
	}
	for _, note := range run.Notes {
		fmt.Fprintln(s.Err, "Note:", note)
	}
	if q.DryRun {
		run.Phase = "Dry run"
		return showRun(c, s, h, run, false)
	}
	fmt.Fprintf(s.Err, "run %s is created, and continues if this command is interrupted\n", run.Name)
	if c.Bool("detach") && c.String("output") == "table" { // so that the skipped sites stand out
		run.Results = slices.DeleteFunc(run.Results, func(r runapi.Result) bool { return r.State == runapi.Queued })
	}
	return showRun(c, s, h, run, !c.Bool("detach"))
}
