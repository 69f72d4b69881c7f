// Package hostorder has the rules for a Site's status.hostUpdate, through which hub and site exchange a host update.
package hostorder

import (
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/sitefacts"
	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/contract/operation"
	"github.com/atollhq/atoll/internal/prose"
)

// States that only the hub gives a site.
const (
	Waiting = "Waiting"
	Skipped = "Skipped"
)

// Order returns what a Welcome carries. u may be nil.
func Order(u *api.SiteHostUpdate) *wire.HostUpdate {
	if u == nil || u.Withdrawn || hosts.Final(u.State) {
		return nil
	}
	return &wire.HostUpdate{ID: u.ID, Name: u.Name, AllowDowntime: u.AllowDowntime}
}

// Unheard reports whether the site may not know that its order was given or withdrawn. u may be nil.
func Unheard(u *api.SiteHostUpdate) bool {
	return u != nil && !hosts.Final(u.State) && (u.State == "" || u.Withdrawn != (u.State == hosts.Paused))
}

// WithProgress returns u after a site's report. Both may be nil. u is shared, and is not changed.
func WithProgress(u *api.SiteHostUpdate, p *wire.HostProgress, now time.Time) *api.SiteHostUpdate {
	if u == nil || p == nil || p.ID != u.ID || hosts.Final(u.State) || (p.State == u.State && p.Text == u.Message) {
		return u
	}
	next := *u
	next.State, next.Message, next.Since = p.State, p.Text, &metav1.Time{Time: now.UTC().Truncate(time.Second)}
	return &next
}

// WhySkipped says why an update leaves out a site, or returns "".
func WhySkipped(site *api.Site, allowDowntime bool) string {
	st, servers := &site.Status, 0
	for _, n := range st.Nodes {
		if n.Role == "server" {
			servers++
		}
	}
	switch busy := sitefacts.Refusal(operation.HostUpdate, site); {
	case st.Phase == api.PhaseRevoked:
		return "the site is revoked"
	case st.Phase != api.PhaseConnected && st.Phase != api.PhaseAway:
		return "the site has never connected"
	case st.Adopted:
		return "atoll does not manage the hosts of an adopted cluster"
	case st.Outdated():
		return api.OutdatedText
	case site.Spec.Suspend || site.Spec.Pin != "":
		return "the site is suspended or pinned"
	case busy != "":
		return "the site " + busy
	case servers > 0 && servers < hosts.MinServers && !allowDowntime:
		return "a site with " + prose.Count(servers, "server") + " is down during a reboot: add --allow-downtime"
	}
	return ""
}
