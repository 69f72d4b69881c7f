package timeline

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/prose"
)

// Snapshot is what a site's timeline has recorded so far. Its methods take an observation and return the events that it
// causes. They replace maps instead of writing into them, so a copy of a Snapshot is independent.
type Snapshot struct {
	Verdict wire.Event           `json:"verdict,omitzero"`
	Apps    map[string]AppState  `json:"apps,omitempty"`
	Out     map[string]OutState  `json:"out,omitempty"` // by app
	Nodes   map[string]NodeState `json:"nodes,omitempty"`
	Alarms  map[string]bool      `json:"alarms,omitempty"` // by device
	Turn    wire.Turn            `json:"turn,omitzero"`
	Hold    bool                 `json:"hold,omitempty"`
}

// NodeState is what the timeline follows of a node.
type NodeState struct {
	Ready  bool   `json:"ready,omitempty"`
	Atoll  string `json:"atoll,omitempty"`
	Kernel string `json:"kernel,omitempty"`
}

// SeeVerdict ignores the verdict's text, which may count minutes or bytes.
func (s *Snapshot) SeeVerdict(t wire.Trade, now time.Time) []wire.Event {
	if t.State == "" || (t.State == s.Verdict.State && t.Cause == s.Verdict.Subject) {
		return nil
	}
	s.Verdict = VerdictEvent(t, now)
	return []wire.Event{s.Verdict}
}

// SeeNodes takes all nodes of the site. The first list causes one event.
func (s *Snapshot) SeeNodes(nodes map[string]NodeState, now time.Time) (events []wire.Event) {
	add := func(node, text string) {
		events = append(events, wire.Event{Time: now, Kind: Node, Subject: node, Text: wire.OneLine("node " + node + " " + text)})
	}
	before, names := s.Nodes, slices.Sorted(maps.Keys(nodes))
	switch {
	case len(nodes) == 0: // not known yet
		return nil
	case len(before) == 0:
		s.Nodes = nodes
		return []wire.Event{{Time: now, Kind: Node, Text: prose.Count(len(nodes), "node") + ": " + prose.Some(names, 5)}}
	}
	for _, name := range names {
		is := nodes[name]
		was, known := before[name]
		switch {
		case !known:
			add(name, "joined")
		case is.Ready && !was.Ready:
			add(name, "is up")
		case was.Ready && !is.Ready:
			add(name, "is down")
		}
		if was.Atoll != "" && is.Atoll != "" && is.Atoll != was.Atoll {
			add(name, "runs atoll "+is.Atoll+", before: "+was.Atoll)
		}
		if was.Kernel != "" && is.Kernel != "" && is.Kernel != was.Kernel {
			add(name, "runs kernel "+is.Kernel+", before: "+was.Kernel)
		}
	}
	for _, name := range missing(before, nodes) {
		add(name, "was removed")
	}
	s.Nodes = nodes
	return events
}

// SeeDevices records alarms, which the hub cannot raise while the uplink is cut.
func (s *Snapshot) SeeDevices(devices []wire.Device, now time.Time) (events []wire.Event) {
	next := map[string]bool{}
	for _, d := range devices {
		was := s.Alarms[d.Name]
		// A device without a reading has not ended its alarm.
		if d.Alarm != "" || (was && (d.State == wire.DeviceStarting || d.Problem != "")) {
			next[d.Name] = true
		}
		if next[d.Name] != was {
			text := "device " + d.Name + ": " + cmp.Or(d.Alarm, "the alarm has ended")
			events = append(events, wire.Event{Time: now, Kind: Device, Subject: d.Name, Text: wire.OneLine(text)})
		}
	}
	s.Alarms = next
	return events
}

// SeeOperations takes the operation that disturbs a node, and the site's hold, which is nil without one.
func (s *Snapshot) SeeOperations(turn wire.Turn, hold *wire.Hold, now time.Time) (events []wire.Event) {
	add := func(subject, text string) {
		events = append(events, wire.Event{Time: now, Kind: Operation, Subject: subject, Text: wire.OneLine(text)})
	}
	if turn.Node == "" {
		turn = wire.Turn{}
	}
	if turn != s.Turn && s.Turn.Node != "" {
		add(s.Turn.Node, "the "+s.Turn.Operation+" of node "+s.Turn.Node+" has ended")
	}
	if turn != s.Turn && turn.Node != "" {
		add(turn.Node, "the "+turn.Operation+" of node "+turn.Node+" has begun")
	}
	switch {
	case hold != nil && !s.Hold:
		add("", "changes are on hold at the site: "+cmp.Or(hold.Reason, "no reason given"))
	case hold == nil && s.Hold:
		add("", "the hold at the site has ended")
	}
	s.Turn, s.Hold = turn, hold != nil
	return events
}

// missing lists the keys that only before has, in order.
func missing[V any](before, after map[string]V) (keys []string) {
	for key := range before {
		if _, has := after[key]; !has {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
