package render

import (
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/internal/contract/confirm"
)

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
