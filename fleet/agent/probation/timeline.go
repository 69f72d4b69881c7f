package probation

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/blame"
)

// Observation is the site's state at one moment.
type Observation struct {
	Trade wire.Trade
	Times blame.Times
	// Down names the nodes that are not ready and the apps that were stopped by hand, in a stable order.
	Down []string
	// Ready is set while no pod or volume is on its way, so that waiting would not reopen the site.
	Ready bool
	// Started is Ready, except that pods whose containers have started need not be ready.
	Started bool
	// Disturbed is set while an operation stops nodes or apps on purpose.
	Disturbed bool
}

// timeline sums up the observations of one leader's term. Its methods read no clock.
type timeline struct {
	last Observation
	at   time.Time // of last
	// since is when the site began or ceased to trade.
	since time.Time
	// accidentAt is when something other than a release last hit the site; zero once the site has recovered.
	accidentAt time.Time
	// handover is set while that accident is only the change of the leader, which leaves all pods running.
	handover bool
	// unreadyAt is when the site was last seen waiting for a pod or a volume.
	unreadyAt time.Time
	// tolerated is Down as it was when the site last traded steadily.
	tolerated []string
}

// newTimeline begins with an accident, because a term begins with a boot or with the loss of a leader. Without a boot,
// the wait only lets a lost node show in Down: slow disks pass the leadership on every few minutes, and a whole
// recovery each time would keep a bad release for ever.
func newTimeline(times blame.Times, uptime time.Duration, now time.Time) timeline {
	accidentAt := now.Add(-min(uptime, max(times.Recovery-times.Proof, 0)))
	return timeline{
		last: Observation{Times: times}, at: now, since: now, accidentAt: accidentAt, handover: uptime >= times.Recovery, unreadyAt: now,
	}
}

// open includes a site without apps: removing the last app is nobody's mistake, and waiting would change nothing.
func (t *timeline) open() bool {
	return t.last.Trade.State.Trades() || t.last.Trade.Cause == wire.CauseNoApps
}

func (t *timeline) observe(o Observation, now time.Time) {
	was, wasOpen := t.last, t.open()
	t.last, t.at = o, now
	if t.open() != wasOpen {
		t.since = now
	}
	stopped := o.Trade.State == wire.CannotTrade
	fault := stopped && o.Trade.Cause != was.Trade.Cause && !blame.PointsAtRelease(o.Trade.Cause)
	if !o.Ready {
		t.unreadyAt = now
	}
	recovered := stopped && min(now.Sub(t.unreadyAt), now.Sub(t.accidentAt)) >= o.Times.Effect
	switch {
	case o.Disturbed, fault, !slices.Equal(o.Down, was.Down):
		t.accidentAt, t.handover = now, false
	case recovered:
		t.accidentAt = time.Time{}
	case t.provenSince(t.accidentAt), now.Sub(t.accidentAt) >= o.Times.Recovery, o.Trade.Cause == wire.CauseNoApps:
		t.accidentAt = time.Time{}
	}
	if t.open() && !t.recovering() {
		t.tolerated = o.Down
	}
}

func (t *timeline) recovering() bool { return !t.accidentAt.IsZero() }

// provenSince reports whether the site has traded for so long after an event that any harm would have shown.
func (t *timeline) provenSince(event time.Time) bool {
	return t.open() && min(t.at.Sub(t.since), t.at.Sub(event)) >= t.last.Times.Proof
}

// mayReopen reports whether a site that does not trade is too young in that state to be called broken.
func (t *timeline) mayReopen() bool {
	limit := t.last.Times.Proof
	if t.recovering() {
		limit = t.last.Times.Recovery
	}
	lasting := t.last.Trade.Cause == "VirtualIPOutsideSubnet" // only a release ends that
	return !t.open() && !lasting && t.at.Sub(t.since) < limit
}

// view is all that the state machine knows of the site.
type view struct {
	times   blame.Times
	now     time.Time
	elapsed time.Duration // since the last step, with the site as open or closed as now
	text    string        // of the verdict
	apps    map[string]App

	trades, open, stopped bool // all false while the verdict is unknown
	proven                bool // open for Times.Proof
	recovering, mayReopen bool
	handover              bool // see timeline
	// impaired is set while a node, the power, the LAN or a person's intervention explains an outage.
	impaired bool
}

func (t *timeline) view(lastStep time.Time) view {
	trade := t.last.Trade
	lost := slices.ContainsFunc(t.last.Down, func(name string) bool { return !slices.Contains(t.tolerated, name) })
	return view{
		times: t.last.Times, now: t.at, elapsed: min(t.at.Sub(lastStep), t.at.Sub(t.since)), text: trade.Text,
		trades: trade.State.Trades(), open: t.open(), stopped: trade.State == wire.CannotTrade, proven: t.provenSince(t.since),
		recovering: t.recovering(), handover: t.handover, mayReopen: t.mayReopen(),
		impaired: lost || t.last.Disturbed || !blame.PointsAtRelease(trade.Cause),
	}
}
