package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/internal/term"
	"github.com/atollhq/atoll/pkg/remedy"
)

func undoOf(r *api.Rollout, to string) (hubapi.Steering, string, error) {
	if to == "" {
		to = r.Status.Previous
	}
	if to == "" {
		return hubapi.Steering{}, "", remedy.Wrap(fmt.Errorf("no release was approved before %s", r.Name),
			"hold the rollout and push a fix, or send an earlier release to all sites with --to")
	}
	said := "all sites roll back to " + to
	if t := r.Status.Totals; r.Spec.Override || t.Staging+t.Staged+t.Postponed > 0 {
		said += "; a site that never ran it returns to what it ran before, until its window opens and its hold ends"
	}
	return hubapi.Steering{Undo: new(to)}, said, nil
}

// checkUndoTarget looks at the release that --to names, because an undo sends that release to all sites without waves.
func checkUndoTarget(c *cli.Context, s Streams, undone *api.Rollout) error {
	to := c.String("to")
	if to == "" || to == undone.Status.Previous {
		return nil
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	target, err := h.Rollout(c.Context, to)
	if apierrors.IsNotFound(err) { // old rollouts expire before their releases
		return nil
	}
	if err != nil {
		return err
	}
	return confirmUnapproved(s, target, term.IsTerminal(s.In))
}

// confirmUnapproved warns if a rollout did not approve its release. A user at a terminal must confirm; a script goes on.
func confirmUnapproved(s Streams, target *api.Rollout, ask bool) error {
	why := "did not finish"
	switch {
	case target.Spec.Undo != "":
		why = "was undone"
	case target.Spec.Hold:
		why = "was held or halted"
	case target.Status.State == api.RolloutDone:
		return nil
	}
	fmt.Fprintf(s.Err, "Warning: the rollout of %s %s. Sites that never had this release get it too, without waves.\n", target.Name, why)
	if !ask {
		return nil
	}
	fmt.Fprint(s.Err, "Continue? [y/N] ")
	line, err := bufio.NewReader(s.In).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the answer: %w", err)
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return remedy.Wrap(errors.New("the undo is not confirmed, and nothing was changed"),
			"name a release whose rollout is Done: atoll fleet rollout list")
	}
	return nil
}
