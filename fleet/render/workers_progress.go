package render

import (
	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/worker"
)

// activity is what a worker is doing. A killed worker cannot tell, so the parent learns of each activity beforehand.
type activity struct {
	repo.Finding // Text is the subject of "needs too much"
	// These are set while a variant of a released commit is built.
	team, app, variant string
}

// progress reports the activities of a rendering. Outside a worker, progress is nil.
type progress struct {
	session *worker.Session
	skip    []activity // variants that have exceeded a limit
	passed  *lru.Cache // of passedCheck; outlives the job
}

// skipped returns the finding of a released variant that is not to be built again. Two runaway variants stand for all
// unbuilt ones of their app, because each would cost the time limit.
func (p *progress) skipped(v *variant, released bool) repo.Findings {
	if p == nil || !released {
		return nil
	}
	failed := 0
	for _, a := range p.skip {
		if a.app != v.app.Name {
			continue
		}
		failed++
		if a.variant == v.key() || failed == 2 {
			return repo.Findings{a.Finding}
		}
	}
	return nil
}

func (p *progress) building(v *variant, released bool) {
	if p == nil {
		return
	}
	a := activity{Finding: repo.Finding{File: v.app.File, Text: "rendering variant " + v.name()}}
	switch v.app.Engine {
	case repo.Helm:
		a.Try = "look for a long loop in a template, or one in which a text or a list grows"
	case repo.Kustomize:
		a.Try = "look for directories that include each other many times, and for replacements that double a text"
	default:
		a.Try = "look for YAML aliases and patches that multiply a value"
	}
	if released {
		a.team, a.app, a.variant = v.app.TeamName(), v.app.Name, v.key()
	}
	p.session.Step(a)
}

func (p *progress) checking(o *object) {
	if p != nil {
		file, line := o.place(nil)
		p.session.SmallStep(activity{Finding: repo.Finding{
			File: file, Line: line, Text: "checking " + o.id().String(), Try: "look at the object's values, and at the validation rules of its kind",
		}})
	}
}

// built and checked end an activity, so that the commit as a whole is blamed for what follows.
func (p *progress) built() {
	if p != nil {
		p.session.Step(nil)
	}
}

func (p *progress) checked() {
	if p != nil {
		p.session.SmallStep(nil)
	}
}
