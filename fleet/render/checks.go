package render

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/check"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/schema"
)

// This file runs the push checks of package check, and skips them for an accepted commit. A hub renders its releases
// again after an upgrade, and a check that is new or stricter must not make that fail.

// commitAt returns the commit as the checks of a stage see it, or nil if the commit is accepted.
func (w *work) commitAt(stage check.Stage) *check.Commit {
	if w.renderer.Accepted {
		return nil
	}
	// Sites and variants no longer change once the stage Sites is reached, so the later stages share its view.
	stage = min(stage, check.Sites)
	if w.checked == nil || w.checkedAt != stage {
		w.checked, w.checkedAt = w.newCommit(stage), stage
	}
	return w.checked
}

func (w *work) check(stage check.Stage) {
	if commit := w.commitAt(stage); commit != nil {
		commit.Run(stage)
	}
}

func (w *work) checkObject(o *object, filled wire.Manifest, g guesses) []schema.Problem {
	commit := w.commitAt(check.Objects)
	if commit == nil {
		return nil
	}
	return commit.RunOnObject(o.view(), filled, check.Guesses{At: g.at, In: g.in})
}

func (w *work) checkStep(c *comparison) {
	if commit := w.commitAt(check.Plan); commit != nil {
		commit.Step = c.view()
		commit.Run(check.Plan)
	}
}

// reporter adds what the checks find to a rendering.
type reporter struct{ w *work }

func (r reporter) Refuse(f repo.Finding)          { r.w.add(f) }
func (r reporter) HasRefused(f repo.Finding) bool { return slices.Contains(r.w.findings, f) }
func (r reporter) Warn(text string)               { r.w.warn(text) }
