package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/internal/contract/confirm"
)

// confirmationProblems checks a ClusterVersion's trial period, after which a site cannot go back.
func (w *work) confirmationProblems(o *object, filled wire.Manifest, g guesses) []schema.Problem {
	var annotations map[string]string
	if _, ok := skew.TargetOf(filled); !ok || !convert(o.metadata()["annotations"], &annotations) {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		if strings.HasPrefix(key, "atoll.dev/") && key != skew.Annotation && key != confirm.Annotation {
			w.warnOf(o.finding([]string{"metadata", "annotations", key}, "has no effect",
				"write "+skew.Annotation+" or "+confirm.Annotation))
		}
	}
	p := schema.Problem{Path: []string{"metadata", "annotations", confirm.Annotation}}
	if _, err := confirm.Period(textAt(filled, p.Path...)); err != nil && !g.at(p) {
		p.Text = err.Error()
		return []schema.Problem{p}
	}
	return nil
}

// warnOfEarlyConfirmation warns if the first wave would confirm a new minor version while the rollout can still halt.
func (w *work) warnOfEarlyConfirmation(v *variant, o *object, to skew.Minor, sites []Site) {
	var bake time.Duration
	for _, wave := range v.app.Strategy.Waves {
		bake += wave.Bake
	}
	period, err := confirm.Period(o.annotation(confirm.Annotation))
	crosses := func(s Site) bool { return !s.Adopted && skew.MinorOf(s.Kubernetes) == to-1 }
	if err == nil && bake > 0 && period <= bake && slices.ContainsFunc(sites, crosses) {
		w.warnOf(o.finding([]string{"metadata", "annotations", confirm.Annotation},
			fmt.Sprintf("the first sites confirm Kubernetes %s while waves still bake, and then cannot go back", to),
			fmt.Sprintf("set it to %.0fh or more", (bake+confirm.DefaultPeriod).Hours())))
	}
}
