package draft

import (
	"fmt"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

const (
	// A fleet of up to smallFleet sites has no canaries unless its strategy says so.
	smallFleet     = 20
	fewestCanaries = 3
	mostCanaries   = 10
)

// The defaults are applied here and not when the repository is read, because a strategy's digest is stored with each
// release: another digest would count as an edit of every app's strategy.

// countCanaries returns how many sites try a change without waves first. Sites that have never enrolled do not count.
func countCanaries(state State) (int, error) {
	enrolled := 0
	err := state.EachSite(func(s *sites.Seat) {
		if s.Phase == api.PhaseConnected || s.Phase == api.PhaseAway {
			enrolled++
		}
	})
	if enrolled <= smallFleet {
		return 0, err
	}
	return min(max(enrolled/100, fewestCanaries), mostCanaries), err
}

// protectedSpec is SpecOf for a rollout that has apps: it always has a halt rule, and without waves it has canaries.
func (b *builder) protectedSpec(s repo.Strategy, members int) api.RolloutSpec {
	spec := SpecOf(s)
	spec.Waves = wavesOrNone(s)
	if halt := &spec.Halt; halt.FailedPercent == 0 && halt.Failures == 0 {
		halt.FailedPercent = repo.UsualFailedPercent
		if halt.MinSites == 0 {
			halt.MinSites = repo.UsualMinSites
		}
	}
	if spec.Waves == nil && members > b.canaries {
		spec.Canaries = b.canaries
	}
	return spec
}

// wavesOrNone returns nil for a strategy that leaves the order of sites to the hub.
func wavesOrNone(s repo.Strategy) []api.Wave {
	if len(s.Waves) == 0 && s.AtOnce == 0 {
		return nil
	}
	return wavesOf(s)
}

// describeDefaults announces the defaults to a fleet whose apps were last rolled out without a halt rule.
func (b *builder) describeDefaults() string {
	var apps []string
	canaries := ""
	for _, app := range b.Fleet.Apps {
		r := b.Ledger.CurrentRollout(app.Name)
		if r == nil || b.Pusher != "" || r.Spec.Halt.FailedPercent+r.Spec.Halt.Failures > 0 {
			continue
		}
		apps = append(apps, app.Name)
		if b.canaries > 0 && wavesOrNone(app.Strategy) == nil {
			canaries = fmt.Sprintf(", and without waves goes to %d canaries first", b.canaries)
		}
	}
	if len(apps) == 0 {
		return ""
	}
	return fmt.Sprintf("the next change of %s halts if sites fail%s", prose.Some(apps, maxNamedApps), canaries)
}
