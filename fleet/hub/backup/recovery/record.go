// Package recovery coordinates restores, failovers and failbacks.
//
// All three are one operation: stop a site's apps where they ran, restore their last backup where they are to run, and
// start them there. One record per site holds that operation. The sites' orders are a pure function of the records, so
// every step can be repeated, on any replica. The hub only passes on the key of a backup, encrypted first to the owner
// and then to the target.
package recovery

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// record is a recovery as it is stored.
type record struct {
	hubapi.Recovery
	OldKey     string            `json:"oldKey,omitempty"`    // of the nodes that blank ones replace
	OldNodes   wire.Digest       `json:"oldNodes,omitempty"`  // see nodesDigest
	Tokens     []string          `json:"tokens,omitempty"`    // IDs of the enrolment tokens for those
	TargetKey  string            `json:"targetKey,omitempty"` // of the target, when the recovery last advanced
	Key        []byte            `json:"key,omitempty"`       // Ticket, encrypted to Recipient
	FromHosts  map[string]string `json:"fromHosts,omitempty"`
	Handover   bool              `json:"handover,omitempty"`   // the source is asked for a last backup
	Removed    bool              `json:"removed,omitempty"`    // the former host has deleted its copy
	RolledBack []wire.RolledBack `json:"rolledBack,omitempty"` // at the site, when the recovery began
	Healthy    time.Time         `json:"healthy,omitzero"`     // since when the target reports that the apps run
	// Previous is the failover that was in force, and is so again if this recovery is cancelled.
	Previous *record `json:"previous,omitempty"`
}

// site is what a recovery needs to know of a site.
type site struct {
	connected    bool
	capability   int
	adopted      bool
	key, seal    string // empty before the site has enrolled
	ticket       []byte // of its newest repository
	storage      *api.SiteStorage
	settings     *api.SiteNodeSettings
	trade        *api.SiteTrade
	nodes        wire.Digest
	plainServers []string
}

// arrived reports whether the apps' data is at the target.
func (r *record) arrived() bool { return r.Phase == hubapi.Starting || r.Phase == hubapi.Done }

func (r *record) underWay() bool { return !r.arrived() && !r.ended() }

// ended reports whether no site has anything left to do for the record.
func (r *record) ended() bool {
	return r.Phase == hubapi.Cancelled || (r.Phase == hubapi.Done && r.To == r.Site && !r.removes())
}

// removes reports whether the former host is to delete its copy, which it does only if nothing can be lost.
func (r *record) removes() bool {
	return r.Phase == hubapi.Done && r.From != r.Site && r.Complete && !r.Removed
}

// sourceStopped reports whether the apps have stopped, or are to stop, at the place that they leave.
func (r *record) sourceStopped() bool {
	return r.Complete || (r.Phase != hubapi.WaitingForNodes && r.Phase != hubapi.WaitingForKey)
}

func (r *record) sites() []string {
	return slices.Compact(slices.Sorted(slices.Values([]string{r.Site, r.From, r.To})))
}

func (r *record) enter(phase hubapi.RecoveryPhase) {
	r.Phase, r.Text, r.Failing, r.Unsaved = phase, "", false, nil
}

// advance takes the steps that depend on the sites' state and not on their reports.
func (r *record) advance(source, target site, now time.Time) {
	if r.arrived() || r.Phase == hubapi.Cancelled {
		r.conclude(target, now)
		return
	}
	r.TargetKey = target.key
	if r.Phase == hubapi.WaitingForNodes {
		if target.key == r.OldKey && r.Encrypted {
			r.OldNodes = target.nodes
		}
		// Until blank nodes have reported, the status has the old ones or none, so plain disks would go unnoticed.
		if target.key == r.OldKey || !target.connected || (r.Encrypted && (target.nodes == r.OldNodes || target.nodes == "")) {
			return
		}
		r.enter(hubapi.WaitingForKey)
	}
	r.warn(target, false)
	if r.Recipient != target.seal { // the target has enrolled, perhaps for a second time
		r.Recipient, r.Key = target.seal, nil
	}
	switch {
	case len(r.Ticket) > 0 && len(r.Key) == 0:
		r.enter(hubapi.WaitingForKey)
	case r.Phase == hubapi.WaitingForKey && r.Handover && !r.Complete:
		r.enter(hubapi.Stopping)
	case r.Phase == hubapi.WaitingForKey:
		r.enter(hubapi.Restoring)
	}
	// A site that has just died may still have counted as connected when its failover began.
	if r.Phase == hubapi.Stopping && r.From == r.Site && !source.connected {
		r.enter(hubapi.Restoring)
	}
}

// take applies a site's progress. source is the state of From, and target that of To.
func (r *record) take(from string, p wire.OrderProgress, source, target site, now time.Time) {
	order, ok := r.orderFor(from, "")
	if !ok || p.ID != r.ID || p.ID != order.ID || p.Action != order.Action || p.Action == wire.ActionStop {
		return
	}
	if r.Phase == hubapi.Done {
		r.Removed = r.Removed || (p.Action == wire.ActionRemove && p.Done)
		if p.Action == wire.ActionRun { // the guest's own site cannot report on its apps
			if r.Text, r.Failing = p.Text, !p.Done; p.Done {
				r.Text, r.Behind = "", p.Text
			}
		}
		return
	}
	r.Text, r.Failing, r.Unsaved = p.Text, p.Failed, p.Unsaved
	switch {
	case !p.Done:
		r.Healthy = time.Time{}
	case p.Action == wire.ActionBackUp && !bytes.Equal(source.ticket, r.Ticket):
		// The last backup went to another repository than the one whose key the target has.
		r.Complete, r.Ticket, r.Key = true, source.ticket, nil
		r.enter(hubapi.WaitingForKey)
	case p.Action == wire.ActionBackUp:
		r.Complete = true
		r.enter(hubapi.Restoring)
	case p.Action == wire.ActionRestore:
		r.Restored, r.Key, r.Previous = p.Restored, nil, nil
		r.enter(hubapi.Starting)
	case p.Action == wire.ActionRun:
		r.Healthy, r.Behind = cmp.Or(r.Healthy, now.UTC()), p.Text
		r.conclude(target, now)
	}
}

// orderFor returns a site's part in the recovery. key is the site's present key.
func (r *record) orderFor(name, key string) (wire.Order, bool) {
	order := wire.Order{ID: r.ID, Site: r.Site, Action: wire.ActionStop, Reason: r.summary(), Hosts: r.Hosts, Skip: r.Skip}
	switch {
	case r.ended(), !slices.Contains(r.sites(), name):
		return order, false
	case r.Kind == hubapi.Restore && r.Phase == hubapi.WaitingForNodes && key == r.OldKey:
		return order, false // the site was taken for dead by mistake, and goes on trading
	case name == r.To && r.Phase == hubapi.Restoring:
		order.Action, order.From, order.FromHosts = wire.ActionRestore, r.From, r.FromHosts
		order.Ticket, order.Before, order.RolledBack = r.Key, r.Before, r.RolledBack
		order.NamesEmpty, order.EmptyClaims = true, r.EmptyClaims
	case name == r.To && r.arrived():
		order.Action = wire.ActionRun
		return order, name != r.Site || r.Phase != hubapi.Done
	case name == r.To, name != r.From:
	case !r.sourceStopped() && r.Previous != nil:
		return r.Previous.orderFor(name, key)
	case !r.sourceStopped() && r.Handover:
		return order, false // no downtime before the target has the key
	case r.Phase == hubapi.Stopping:
		order.Action = wire.ActionBackUp
	case r.removes():
		order.Action = wire.ActionRemove
	case r.Phase == hubapi.Done && name != r.Site:
		return order, false
	}
	return order, true
}

// summary says where the site's apps are, for people.
func (r *record) summary() string {
	switch {
	case r.Kind == hubapi.Restore && r.Phase == hubapi.WaitingForNodes:
		return "a restore waits for blank nodes"
	case r.Kind == hubapi.Restore && r.Phase == hubapi.WaitingForKey:
		return fmt.Sprintf("this site has backups; run `atoll fleet site restore %s --key FILE`, or add --cancel to start without them", r.Site)
	case r.To == r.Site && r.Phase == hubapi.Starting && !r.Healthy.IsZero():
		return fmt.Sprintf("the %s waits for the site to trade", r.Kind)
	case r.Kind == hubapi.Restore:
		return "the site is being restored from its backup"
	case r.Kind == hubapi.Failover && r.arrived():
		return fmt.Sprintf("the apps of %[1]s run on %[2]s until `atoll fleet site failback %[1]s`", r.Site, r.To)
	}
	return fmt.Sprintf("the apps of %s are moving from %s to %s", r.Site, r.From, r.To)
}

// ordersOf returns a site's orders.
func ordersOf(records []*record, name, key string) (orders []wire.Order) {
	for _, r := range records {
		if order, ok := r.orderFor(name, key); ok {
			orders = append(orders, order)
		}
	}
	return orders
}

// statusOf returns a site's Status.Recovery. That is set before the site has orders, so that blank nodes ask for them.
func statusOf(records []*record, name, key string) *api.SiteRecovery {
	var status api.SiteRecovery
	var summaries []string
	for _, r := range records {
		order, ok := r.orderFor(name, key)
		if !ok && (r.arrived() || r.ended() || !slices.Contains(r.sites(), name)) {
			continue
		}
		summaries = append(summaries, r.summary())
		if r.Failing {
			summaries = append(summaries, r.Text)
		}
		switch {
		case !ok:
		case name == r.Site:
			status.Stopped = order.Action != wire.ActionRun
		case order.Action != wire.ActionRemove:
			status.Guests = append(status.Guests, r.Site)
		}
		if ok && order.Action == wire.ActionRestore {
			status.Sources = append(status.Sources, r.From)
		}
	}
	if len(summaries) == 0 {
		return nil
	}
	status.Summary = strings.Join(summaries, "; ")
	return &status
}
