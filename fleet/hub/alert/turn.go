package alert

import (
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/pkg/status"
)

// afterTurn lets pods start and copies catch up on a node that has just returned.
const afterTurn = 90 * time.Second

// excuse postpones the findings that a site's turn explains until the operation is overdue.
func excuse(found []Finding, st *api.SiteStatus, now time.Time) {
	t := st.Turn
	if t == nil {
		return
	}
	due, name := t.Since.Add(operation.OverdueAfter), t.Operation
	if t.Ended != nil && t.Ended.Add(afterTurn).Before(due) {
		due = t.Ended.Add(afterTurn)
	}
	if name == string(operation.HostUpdate) && st.HostUpdate != nil {
		name += " " + st.HostUpdate.Name
	}
	for i := range found {
		switch f := &found[i]; {
		case !explains(st, f):
		case now.Before(due):
			f.NotBefore = latest(f.NotBefore, due)
		case t.Node != "":
			f.Text += "; the " + name + " of node " + t.Node + " is overdue"
		}
	}
}

// explains reports whether a finding is to be expected while the turn's node, and no other, is away.
func explains(st *api.SiteStatus, f *Finding) bool {
	if op := operation.Name(st.Turn.Operation); op == operation.Migration || op == operation.Restore { // it stops an app, and no node
		return f.Type == alertapi.CannotTrade && status.TradeCause(f.Cause) == status.VolumeMigrating
	}
	if f.Type == alertapi.NodeDown {
		return f.Subject == st.Turn.Node
	}
	servers, stopsAgent := 0, false
	for _, n := range st.Nodes {
		if !n.Ready && n.Name != st.Turn.Node {
			return false
		}
		if n.Role == "agent" {
			stopsAgent = stopsAgent || n.Name == st.Turn.Node
		} else {
			servers++
		}
	}
	downtime := servers < hosts.MinServers && !stopsAgent && st.Turn.Operation != string(operation.Retirement)
	switch f.Type {
	case alertapi.CannotTrade, alertapi.TradeAtRisk:
		return (downtime || !f.Critical) && slices.Contains([]status.TradeCause{
			status.NoQuorum, status.ServersMissing, status.VolumeDegraded, status.VolumeUnavailable, status.AppStopped,
			status.CheckFailed, status.CheckUnsteady, status.NotAssessed, status.ServerUnfit,
		}, status.TradeCause(f.Cause))
	case alertapi.VolumeDegraded, alertapi.DeviceFailing:
		return downtime || !f.Critical
	}
	return downtime && f.Type == alertapi.SiteLost
}
