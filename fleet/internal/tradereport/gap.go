package tradereport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	gapFile                    = "leaderless.json"
	gapFormat versioned.Format = 1

	gapCheckEvery = 2 * time.Second
	// shortestGap is longer than an election, which changes no verdict.
	shortestGap = 5 * time.Second
	// GapRecentFor is how long after its end a gap can still be the one that preceded a leader's term.
	GapRecentFor = 2 * time.Minute
	maxGapEvents = 200
)

// Gap is one server's record of a time in which it knew of no working leader. Only a leader writes the site's timeline,
// so the next one fills that time in from the gaps of the servers that have elected it.
type Gap struct {
	// Verdicts begin when the server last saw a leader. They are empty if the server had a blank disk.
	Verdicts []wire.Event `json:"verdicts,omitempty"`
	Until    time.Time    `json:"until,omitzero"` // zero while the gap lasts
	Boot     string       `json:"boot,omitempty"`
}

// Recent reports whether the gap lasts, or has just ended.
func (g *Gap) Recent(now time.Time) bool {
	return g.Until.IsZero() || now.Sub(g.Until).Abs() < GapRecentFor
}

// ReadGap returns a server's last gap, or nil if it has recorded none.
func ReadGap(dir string) (*Gap, error) {
	path := filepath.Join(dir, gapFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = gapFormat.Check(path, data)
	}
	if err != nil {
		return nil, err
	}
	var g Gap
	return &g, json.Unmarshal(data, &g)
}

// Witness records a server's gaps on its own disk, which needs no quorum. With a leader it writes nothing.
type Witness struct {
	Dir string
	// LastRan is when the server last wrote to its datastore before this start, or zero on a blank disk.
	LastRan time.Time
	// Boot differs after each boot of the host.
	Boot       string
	Leaderless func() bool
	Trade      func(context.Context) wire.Trade
	Log        *slog.Logger

	gap Gap
}

// Run records until ctx ends.
func (w *Witness) Run(ctx context.Context) {
	w.begin(time.Now())
	var lost, touched time.Time // when this server last lost its leader, and last set the file's time
	for range loop.Every(ctx, gapCheckEvery) {
		now, open := time.Now(), w.gap.Until.IsZero()
		switch leaderless := w.Leaderless(); {
		case !leaderless:
			if lost = (time.Time{}); open {
				w.gap.Until = now
				w.save()
			}
		case !open && lost.IsZero():
			lost = now
		case open || now.Sub(lost) >= shortestGap:
			at := now
			if !open {
				if at = lost; !w.gap.Recent(now) {
					w.gap.Verdicts = nil
				}
				w.gap.Until = time.Time{}
			}
			verdict := w.Trade(ctx)
			if ctx.Err() != nil {
				return
			}
			if w.add(verdict, at, !open) {
				w.save()
			} else if now.Sub(touched) > aloneRepeatEvery {
				// Without quorum the datastore is not written, so this file's time tells when the server last ran.
				touched, _ = now, os.Chtimes(filepath.Join(w.Dir, gapFile), now, now)
			}
		}
	}
}

// begin opens the gap for the time in which the server did not run.
func (w *Witness) begin(now time.Time) {
	last, err := ReadGap(w.Dir)
	if err != nil {
		w.Log.Warn("the last time without a leader is missing from the site's timeline", "err", err)
		last = nil
	}
	w.gap = Gap{Boot: w.Boot}
	stopped := wire.Trade{State: wire.TradeUnknown, Cause: timeline.CauseNotRunning, Text: "atoll was not running"}
	ran := w.LastRan
	if last != nil {
		if info, err := os.Stat(filepath.Join(w.Dir, gapFile)); err == nil && info.ModTime().After(ran) {
			ran = info.ModTime()
		}
		if last.Recent(ran) {
			w.gap.Verdicts = last.Verdicts
		}
		if last.Boot != "" && w.Boot != "" && last.Boot != w.Boot {
			stopped = wire.Trade{State: wire.CannotTrade, Cause: timeline.CausePoweredOff, Text: "the servers were off or restarting"}
		}
	}
	if !ran.IsZero() && ran.Before(now) { // a clock that was reset says nothing about the time before
		w.add(stopped, ran, true)
		w.add(wire.Trade{State: wire.TradeUnknown, Cause: "NotAssessed", Text: "the servers are starting"}, now, true)
	} else {
		w.gap.Verdicts = nil
	}
	w.save()
}

// add reports whether the verdict is a change.
func (w *Witness) add(t wire.Trade, at time.Time, always bool) bool {
	n := len(w.gap.Verdicts)
	switch {
	case n == 0 && !always: // a blank server cannot know since when the site has had no leader
		return false
	case n >= maxGapEvents:
		return always
	case n == maxGapEvents-1:
		t = wire.Trade{State: wire.TradeUnknown, Cause: "NotAssessed", Text: "too many changes without a leader"}
	case !always && w.gap.Verdicts[n-1].State == t.State && w.gap.Verdicts[n-1].Subject == t.Cause:
		return false
	}
	w.gap.Verdicts = append(w.gap.Verdicts, timeline.VerdictEvent(t, at.UTC().Truncate(time.Millisecond)))
	return true
}

func (w *Witness) save() {
	data, err := gapFormat.Marshal(w.gap)
	if err == nil {
		err = os.MkdirAll(w.Dir, 0o700)
	}
	if err == nil {
		err = atomicfile.Write(filepath.Join(w.Dir, gapFile), data, 0o600)
	}
	if err != nil {
		w.Log.Warn("a time without a leader may be missing from the site's timeline", "err", err)
	}
}

// MergeGaps returns the site's verdicts before a time, from the verdicts of several servers' gaps. The site had a
// leader until the last of those servers lost it. From then on a server that ran knows better than one that did not.
func MergeGaps(gaps [][]wire.Event, until time.Time) (merged []wire.Event) {
	var from time.Time
	var times []time.Time
	for _, gap := range gaps {
		if gap[0].Time.After(from) {
			from = gap[0].Time
		}
		for _, e := range gap {
			times = append(times, e.Time)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for _, at := range times {
		if at.Before(from) || !at.Before(until) {
			continue
		}
		var views []wire.Event
		for _, gap := range gaps {
			view := gap[0]
			for _, e := range gap {
				if !e.Time.After(at) {
					view = e
				}
			}
			views = append(views, view)
		}
		best := slices.MaxFunc(views, func(a, b wire.Event) int { return cmp.Compare(weight(a), weight(b)) })
		if n := len(merged); n == 0 || merged[n-1].State != best.State || merged[n-1].Subject != best.Subject {
			best.Time = at
			merged = append(merged, best)
		}
	}
	return merged
}

// weight prefers a server that sees the shop trade, because the others may be cut off from the tills.
func weight(e wire.Event) int {
	switch {
	case e.State.Trades():
		return 3
	case e.Subject == timeline.CausePoweredOff:
		return 0
	case e.State == wire.CannotTrade:
		return 2
	}
	return 1
}
