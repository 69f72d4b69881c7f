package journal

import (
	"context"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/tradereport"
)

// A server that knows of no leader may be the only one that is cut off. So each follower tells each new leader whether
// it had a gap, and the site had one only if all of them did.

const keyGaps = "history/gaps/"

type account struct {
	Epoch uint64           `json:"epoch"`
	Gap   *tradereport.Gap `json:"gap,omitempty"` // nil if the server had a leader until the election
}

// HandIn gives a follower's recent gap, if any, to the leader of an epoch.
func HandIn(ctx context.Context, kv KV, dir, node string, epoch uint64) error {
	return put(ctx, kv, keyGaps+node, account{epoch, recentGap(dir, time.Now())})
}

func recentGap(dir string, now time.Time) *tradereport.Gap {
	gap, err := tradereport.ReadGap(dir)
	switch {
	case err != nil:
		return &tradereport.Gap{} // as on a blank disk
	case gap == nil || !gap.Recent(now):
		return nil
	}
	return gap
}

// fillGap returns the verdicts of the time before this term and clears h.Gap, once the other servers have had their
// say. Without a credible account the unbroken record begins anew, and the hub keeps that time as unknown.
func (j *Journal) fillGap(ctx context.Context, h *head) ([]wire.Event, error) {
	own := recentGap(j.cfg.Dir, j.began)
	if own == nil { // the previous leader did not get to it
		h.Gap, h.Since = false, j.began.UTC()
		return nil, nil
	}
	keys, err := j.cfg.KV.List(ctx, keyGaps)
	if err != nil {
		return nil, err
	}
	gaps := []*tradereport.Gap{own}
	for _, key := range keys {
		var a account
		if err := get(ctx, j.cfg.KV, key, &a); err != nil {
			return nil, err
		}
		if a.Epoch != j.cfg.Epoch || key == keyGaps+j.cfg.Node {
			continue
		}
		if a.Gap == nil {
			h.Gap = false
			return nil, nil
		}
		gaps = append(gaps, a.Gap)
	}
	servers := j.cfg.Servers()
	if (servers == 0 || len(gaps) < servers) && time.Since(j.began) < j.cfg.Gather {
		return nil, nil
	}
	var known [][]wire.Event
	for _, gap := range gaps {
		if len(gap.Verdicts) > 0 {
			known = append(known, gap.Verdicts)
		}
	}
	if h.Gap = false; len(known) <= servers/2 {
		h.Since = j.began.UTC()
		return nil, nil
	}
	until := j.began
	if !own.Until.IsZero() && own.Until.Before(until) {
		until = own.Until
	}
	return tradereport.MergeGaps(known, until), nil
}
