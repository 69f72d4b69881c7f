// Package sitefacts reads from a Site's status what keeps the site busy, for the operations that the hub begins.
package sitefacts

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/prose"
)

// Busy returns the facts for operation.Decide. Each text continues a sentence whose subject is the site.
func Busy(site *api.Site) operation.Facts {
	st, f := &site.Status, operation.Facts{}
	if t := st.Trade; t.Current() && t.State == wire.CannotTrade {
		f[operation.CannotTrade] = "cannot trade: " + t.Text
	}
	if u := st.HostUpdate; u != nil && (u.State == hosts.Updating || (!u.Withdrawn && !hosts.Final(u.State))) {
		f[operation.HostUpdate] = "is updating its hosts"
	}
	otherVersion := func(n api.SiteNode) bool { return n.Role == "server" && n.Atoll != "" && n.Atoll != st.Agent }
	if slices.ContainsFunc(st.Nodes, otherVersion) {
		f[operation.MixedVersions] = "has servers with different versions of atoll"
	}
	switch r := st.Recovery; {
	case r == nil:
	case r.Stopped:
		f[operation.AppsStopped] = "is stopped for a restore or a failover"
	case len(r.Guests) == 0:
		f[operation.Recovering] = "takes part in a recovery: " + r.Summary
	case len(r.Sources) > 0:
		f[operation.GuestRestore] = "is restoring the volumes of " + prose.List(r.Sources)
	default:
		f[operation.Guests] = "takes part in a recovery: " + r.Summary
	}
	return f
}

// Refusal returns the text of the fact for which the hub refuses an operation at a site, or "".
func Refusal(op operation.Name, site *api.Site) string {
	if d := operation.Decide(op, Busy(site), 0); d.Action == operation.Refuse {
		return d.Reason
	}
	return ""
}
