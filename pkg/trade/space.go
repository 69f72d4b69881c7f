package trade

import (
	"cmp"
	"slices"

	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/api/claimstatus"
	"github.com/atollhq/atoll/pkg/status"
)

// shortage is a volume of either class that takes no more data, or soon will not.
type shortage struct {
	volumeapi.Problem
	claim   string
	cause   status.TradeCause
	refuses bool
}

func (f Facts) shortages() (all []shortage) {
	for _, v := range f.Volumes {
		if v.Claim != "" && v.Shortage != nil {
			all = append(all, shortage{*v.Shortage, v.Namespace + "/" + v.Claim, status.VolumeFull, v.Full})
		}
	}
	for i := range f.Claims {
		claim := &f.Claims[i]
		c := claimstatus.Condition(claim, claimstatus.DiskProblem)
		if c.Reason == "" {
			continue
		}
		problem := volumeapi.Problem{Cause: c.Message, Remedy: claimstatus.DiskRemedy(c.Reason)}
		s := shortage{problem, claim.Namespace + "/" + claim.Name, status.VolumeFull, c.Reason != claimstatus.NearlyFull}
		if c.Reason == claimstatus.ReadOnly {
			s.cause = status.VolumeUnavailable
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b shortage) int { return cmp.Compare(a.claim, b.claim) })
	return all
}

func (f Facts) outOfSpace(app App) bool {
	return slices.ContainsFunc(f.shortages(), func(s shortage) bool { return s.refuses && slices.Contains(app.Claims, s.claim) })
}

func (f Facts) spaceReasons() (out []reason) {
	for _, s := range f.shortages() {
		users := slices.DeleteFunc(slices.Clone(f.Apps), func(a App) bool { return !slices.Contains(a.Claims, s.claim) })
		if len(users) > 0 && !slices.ContainsFunc(users, func(a App) bool { return a.Need != NotNeeded }) {
			continue
		}
		r := status.TradeReason{Cause: s.cause, Text: "volume " + s.claim + " is " + s.Cause, Remedy: s.Remedy}
		out = append(out, reason{r, s.refuses && slices.ContainsFunc(users, f.essential)})
	}
	return out
}
