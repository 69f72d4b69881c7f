package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/term"
)

// withRolloutWait adds --wait, and commits as arguments, to a command that shows a rollout.
func withRolloutWait(s Streams, command *cli.Command) *cli.Command {
	show := command.Action
	command.ArgsUsage = "NAME | COMMIT"
	command.Description = "A COMMIT, of at least 7 digits, stands for the rollouts of the release that brought it. --wait then also waits\n" +
		"for the hub to pull the commit.\n\n" + command.Description + "\n   atoll fleet rollout show --wait --wave canary --timeout 30m 3f9a01c"
	command.Flags = append(command.Flags,
		cmdline.Wait("first wait until the change is rolled out; the exit code is 3 if it is refused, stopped or replaced, or has failed"),
		&cli.StringFlag{Name: "wave", Usage: "with --wait: wait only until this `WAVE`, a name or a number from 1, has passed or awaits approval"},
		&cli.BoolFlag{Name: "allow-untried", Usage: "with --wait: succeed although no site has tried the change, because all are offline or postponed"},
		cmdline.Timeout(0))
	command.Action = withHubAndName("rollout", func(c *cli.Context, h *hubclient.Client, name string) error {
		warnOfTimeoutWithoutWait(c, s)
		switch {
		case c.IsSet("wave") && !c.Bool("wait"):
			return argument.Wrong(remedy.Wrap(errors.New("--wave says how long to wait"), "add --wait"))
		case c.IsSet("allow-untried") && !c.Bool("wait"):
			return argument.Wrong(remedy.Wrap(errors.New("--allow-untried says how long to wait"), "add --wait"))
		case commitPattern.MatchString(name):
			return showCommit(c, s, h, name)
		case !c.Bool("wait"):
			return show(c)
		}
		err := cmdline.WithinTimeout(c, func(ctx context.Context) error {
			return awaitRollouts(ctx, s.Err, goalOf(c), func() ([]*api.Rollout, error) { return readRollouts(ctx, h, []string{name}) })
		})
		if err != nil && !errors.Is(err, term.ErrProblems) {
			return err
		}
		return cmp.Or(show(c), err)
	})
	return command
}

func readRollouts(ctx context.Context, h *hubclient.Client, names []string) (all []*api.Rollout, err error) {
	for _, name := range names {
		r, err := h.Rollout(ctx, name)
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// pollHub passes what read returns to judge until judge is done or fails. Once the hub has answered, pollHub outlasts a
// restart of the hub.
func pollHub[T any](ctx context.Context, read func() (T, error), judge func(T) (done bool, err error)) error {
	for triesLeft := 1; ; {
		answer, err := read()
		triesLeft--
		if err == nil {
			triesLeft = failuresInARow
			done, err := judge(answer)
			if done || err != nil {
				return err
			}
		}
		if triesLeft == 0 {
			return err
		}
		if !retry.Sleep(ctx, watchEvery) {
			return ctx.Err()
		}
	}
}

// waitGoal is how far rollouts have to get.
type waitGoal struct {
	wave    string // "" is the last
	allApps bool   // a rollout must not lose an app to a later change on the way
	untried bool   // no site need have tried the change
}

func goalOf(c *cli.Context) waitGoal {
	return waitGoal{wave: c.String("wave"), untried: c.Bool("allow-untried")}
}

// lostApps returns the apps whose replacement keeps a rollout from ever reaching the goal.
func (g waitGoal) lostApps(r *api.Rollout) []string {
	st := &r.Status
	unfinished := st.State != api.RolloutDone
	untried := st.Untried() && !g.untried
	allReplaced := len(st.Replaced) >= len(r.Spec.Apps)
	if (g.allApps && (unfinished || untried)) || (untried && !unfinished && allReplaced) {
		return slices.Sorted(maps.Keys(st.Replaced))
	}
	return nil
}

// awaitRollouts waits until all rollouts have reached a goal. It returns term.ErrProblems as soon as one cannot.
func awaitRollouts(ctx context.Context, log io.Writer, goal waitGoal, read func() ([]*api.Rollout, error)) error {
	stoppedStates := []string{api.RolloutHalted, api.RolloutHeld, api.RolloutUndone, api.RolloutSuperseded}
	shown, wasStopped := map[string]string{}, false
	return pollHub(ctx, read, func(rollouts []*api.Rollout) (bool, error) {
		if err := checkWave(rollouts, goal.wave); err != nil {
			return false, err
		}
		done, stopped := true, false
		for _, r := range rollouts {
			passed := hasPassed(r, goal.wave)
			if slices.Contains(stoppedStates, r.Status.State) {
				stopped, passed = true, false
			} else if failure := r.Status.Failure(); passed && failure != "" {
				fmt.Fprintln(log, r.Name, failure)
				return false, term.ErrProblems
			} else if passed && (goal.untried || !r.Status.Untried()) {
				continue
			}
			if lost := goal.lostApps(r); len(lost) > 0 {
				for _, app := range lost {
					fmt.Fprintf(log, "%s: %s is replaced by %s\n", r.Name, app, r.Status.Replaced[app])
				}
				return false, term.ErrProblems
			}
			done = false
			line := rolloutLine(hubapi.Rollout{Name: r.Name, State: r.Status.State, Message: r.Status.Message})
			if passed {
				line += "\nwaiting until a site has tried " + r.Name + "; --allow-untried does not wait for that"
			}
			if line != shown[r.Name] && r.Status.State != "" {
				shown[r.Name] = line
				fmt.Fprintln(log, line)
			}
		}
		if stopped && wasStopped { // twice, because the status lags behind a resume
			return false, term.ErrProblems
		}
		wasStopped = stopped
		return done, nil
	})
}

// hasPassed takes a wave that the rollout lacks for its last: the apps of one commit may have different strategies.
func hasPassed(r *api.Rollout, wave string) bool {
	st, i := &r.Status, waveIndex(r, wave)
	switch {
	case r.Spec.Hold || r.Spec.Undo != "": // the status lags behind
		return false
	case i >= 0 && (st.Wave > i || (st.Wave == i && st.State == api.RolloutAwaitingApproval)):
		return true
	}
	return st.State == api.RolloutDone && unsettled(st.Totals) == 0
}

// waveIndex finds a wave by its name or else by its number, and returns -1 if there is none.
func waveIndex(r *api.Rollout, wave string) int {
	i := slices.IndexFunc(r.Status.Waves, func(w api.WaveStatus) bool { return wave != "" && w.Name == wave })
	if n, err := strconv.Atoi(wave); i < 0 && err == nil && n >= 1 && n <= len(r.Status.Waves) {
		return n - 1
	}
	return i
}

// checkWave keeps a mistyped wave from turning into a wait for the whole fleet.
func checkWave(rollouts []*api.Rollout, wave string) error {
	var names []string
	for _, r := range rollouts {
		if len(r.Status.Waves) == 0 || waveIndex(r, wave) >= 0 { // a new rollout has no status yet
			return nil
		}
		for i, w := range r.Status.Waves {
			if name := cmp.Or(w.Name, strconv.Itoa(i+1)); !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	if wave == "" || len(names) == 0 {
		return nil
	}
	return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no wave %q", wave), "choose among %s", prose.List(names)))
}

func unsettled(n api.SiteCounts) int { return n.Waiting + n.Staging + n.Staged + n.Changing }
