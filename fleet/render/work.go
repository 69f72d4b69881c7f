package render

import (
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/repo"
)

// work is the state of one rendering.
type work struct {
	renderer *Renderer
	fleet    *repo.Fleet
	kinds    *schema.Kinds
	apis     chartAPIs
	server   server
	sites    []*place
	offline  map[string]bool
	variants []*variant // in order of apps
	findings repo.Findings
	warnings []string
	warned   int // counts repeated warnings too
	// incomplete tells that some variant could not be built, and with it, perhaps, definitions of kinds that others use.
	incomplete bool
	imageSets  []*imageSet
	// unconverted is set if Flux's objects refuse the commit. Their charts may define the kinds that others use.
	unconverted bool

	oldest, newest *schema.Kinds         // without custom kinds; newest is nil if it is the same
	kubernetesOf   map[string]skew.Minor // by version of atoll

	platform   func() []*variant // the platform's apps, while a team's commit is checked; else nil
	shortfalls []shortfallAt

	variantSums map[*variant]checksum
}

func newWork(r *Renderer, fleet *repo.Fleet) *work {
	return &work{renderer: r, fleet: fleet, offline: map[string]bool{}, variantSums: map[*variant]checksum{}}
}

// add notes what is wrong with the commit, as long as it can be refused.
func (w *work) add(f repo.Finding) {
	if !w.renderer.Accepted {
		f.Try = forTeam(w.fleet.Owner, f.Try)
		w.findings = append(w.findings, f)
	}
}
