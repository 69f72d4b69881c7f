package hub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/atollhq/atoll/fleet/render"
)

// accepted is a commit that was checked and rendered, until the branch has moved to it.
type accepted struct {
	commit  string
	made    *render.Result
	cohorts Cohorts
	sites   []render.Site // as they were at the check
}

// takeAccepted returns what was rendered when a commit was checked, and with which cohorts. Sites that have changed since are told again.
func (r *releases) takeAccepted(commit string) (*render.Result, Cohorts) {
	r.acceptedMu.Lock()
	defer r.acceptedMu.Unlock()
	a := r.accepted
	r.accepted = accepted{}
	if a.commit != commit || r.capabilityChanged(a.sites) {
		return nil, nil
	}
	return a.made, a.cohorts
}

// check reads and renders a commit as if it were released now. It writes the plan, or returns all that is wrong with it. Nothing is kept but,
// when keep is set, bundles, which nobody is told of yet.
func (r *releases) Check(ctx context.Context, commit string, tree fs.FS, keep bool, out io.Writer) error {
	to, err := r.targets(ctx, nil)
	if err != nil {
		return err
	}
	before, values, err := r.p.sites.DesiredApps(ctx)
	if err != nil {
		return err
	}
	cohorts, err := r.cohortsNow(ctx)
	if err != nil {
		return err
	}
	running, err := r.running(ctx)
	if err != nil {
		return err
	}
	renderer := r.render
	renderer.Cohorts = cohorts.Of
	fleet, made, findings := renderer.Check(ctx, tree, to, render.Index{Sites: before, Values: values, Bundle: r.p.blobs.Read, Running: running})
	if err := findings.Err(); err != nil {
		return err
	}
	if err := r.p.binaries.Check(made, before); err != nil {
		return err
	}
	fmt.Fprint(out, made.Plan.String())
	last, err := r.bundlesAt(ctx)(r.newest())
	if err != nil {
		return err
	}
	if err := moved(fleet, made.Plan, last); err != nil {
		return err
	}
	// Who is in which wave is drawn when the release has its name; how many there are is known now.
	all, err := r.courses(ctx, fleet, made, cohorts, commit)
	if err != nil {
		return err
	}
	printWaves(out, all)
	if !keep {
		return nil
	}
	if err := r.keep(made); err != nil {
		return errors.Join(errors.New("the commit is in order, but the hub cannot keep it"), err)
	}
	r.acceptedMu.Lock()
	defer r.acceptedMu.Unlock()
	r.accepted = accepted{commit, made, cohorts, to}
	return nil
}
