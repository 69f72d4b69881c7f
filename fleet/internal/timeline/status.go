package timeline

import (
	"cmp"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Seen returns the events that only the hub can know of, for any change of a site's status.
func Seen(before, after *api.SiteStatus, now time.Time) (events []wire.Event) {
	add := func(kind, subject, text string) {
		events = append(events, wire.Event{Time: now, Kind: kind, Subject: subject, Text: wire.OneLine(text)})
	}
	switch {
	case before.Phase == after.Phase:
	case after.Phase == api.PhaseConnected:
		add(Connection, "", "connected")
	case before.Phase != api.PhaseConnected || after.Phase != api.PhaseAway:
	case after.HubDisconnected:
		add(Connection, "", "offline: the hub has restarted")
	default:
		add(Connection, "", "offline")
	}
	was := cmp.Or(before.HostUpdate, &api.SiteHostUpdate{})
	if u := after.HostUpdate; u != nil && u.State != "" && (u.ID != was.ID || u.State != was.State) {
		text := "host update " + u.Name + ": " + u.State
		if u.Message != "" {
			text += ": " + u.Message
		}
		add(Operation, HostUpdatePrefix+u.Name, text)
	}
	return events
}

// HostUpdatePrefix begins the subject of a host update's events.
const HostUpdatePrefix = "hostupdate/"

// WhileOffline returns the verdict that the hub assumes, or has heard from a single server, for a site without a
// connection. The site's own events replace such verdicts when they arrive. stopping is set while the hub shuts down.
func WhileOffline(before, after *api.SiteStatus, stopping bool, now time.Time) []wire.Event {
	offline := wire.Trade{State: wire.TradeUnknown, Cause: CauseOffline, Text: "the site is offline"}
	if before.Phase == api.PhaseConnected && after.Phase != api.PhaseConnected {
		if after.HubDisconnected && !stopping && before.LastSeen != nil { // a hub that has crashed learns only now that it was blind
			now = before.LastSeen.Time
			if t := before.Trade; t != nil && t.Since != nil && t.Since.After(now) {
				now = t.Since.Add(time.Second)
			}
		}
		return []wire.Event{VerdictEvent(offline, now)}
	}
	was, is := before.Trade, after.Trade
	var events []wire.Event
	silent := was != nil && was.Server != "" && !before.Verdict(now).Current()
	if silent && before.Phase == api.PhaseAway && (after.Phase != api.PhaseAway || (is != nil && !is.HeardAt.Equal(was.HeardAt))) {
		events = append(events, VerdictEvent(offline, was.HeardAt.Add(api.ServerVerdictLasts)))
	}
	if after.Phase == api.PhaseAway && is != nil && is.Server != "" && after.Verdict(now).Current() && (silent || !sameVerdict(was, is)) {
		events = append(events, verdictOf(is, now))
	}
	return events
}

// Reported returns the events for a report of a site that does not record its own. They have the time of the report.
func Reported(before, after *api.SiteStatus, now time.Time) (events []wire.Event) {
	add := func(kind, subject, text string) {
		events = append(events, wire.Event{Time: now, Kind: kind, Subject: subject, Text: wire.OneLine(text)})
	}
	if after.Trade.Current() && after.Trade.Server == "" && (!sameVerdict(before.Trade, after.Trade) || before.Trade.Server != "") {
		events = append(events, verdictOf(after.Trade, now))
	}
	if after.Current != before.Current && after.Current != "" {
		add(Release, after.Current, after.Current+": the site runs this release")
	}
	switch was, is := before.Apps, after.Apps; {
	case is.RolledBack > was.RolledBack:
		add(Rollback, after.Desired, cmp.Or(after.Message, "an app was rolled back"))
	case is.Failed-is.RolledBack > was.Failed-was.RolledBack:
		add(App, after.Desired, "an app is failing: "+after.Message)
	case was.Failed > was.RolledBack && is.Ready == is.Total:
		add(App, after.Desired, "all apps are healthy again")
	}
	s := Snapshot{Turn: turnOf(before), Hold: before.Hold != nil}
	// Most reports leave the list of nodes as it is, and a release brings one report from every site.
	if len(after.Nodes) > 0 && (len(before.Nodes) != len(after.Nodes) || &before.Nodes[0] != &after.Nodes[0]) {
		s.Nodes = nodesOf(before)
		events = append(events, s.SeeNodes(nodesOf(after), now)...)
	}
	var hold *wire.Hold
	if after.Hold != nil {
		hold = &wire.Hold{Reason: after.Hold.Reason}
	}
	return append(events, s.SeeOperations(turnOf(after), hold, now)...)
}

func sameVerdict(was, is *api.SiteTrade) bool {
	return was.Current() && was.State == is.State && was.Cause == is.Cause
}

func verdictOf(t *api.SiteTrade, at time.Time) wire.Event {
	return VerdictEvent(wire.Trade{State: t.State, Cause: t.Cause, Text: t.Text}, at)
}

func turnOf(st *api.SiteStatus) wire.Turn {
	if st.Turn == nil || st.Turn.Ended != nil {
		return wire.Turn{}
	}
	return wire.Turn{Operation: st.Turn.Operation, Node: st.Turn.Node}
}

func nodesOf(st *api.SiteStatus) map[string]NodeState {
	nodes := make(map[string]NodeState, len(st.Nodes))
	for i := range st.Nodes {
		n := &st.Nodes[i]
		nodes[n.Name] = NodeState{Ready: n.Ready, Atoll: n.Atoll, Kernel: n.Kernel}
	}
	return nodes
}
