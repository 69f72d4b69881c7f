package api

import "github.com/atollhq/atoll/fleet/api/wire"

// AssumedCapability is the capability level for which the hub assigns apps to the site. A site that has never connected
// counts as current, so that a new fleet's plans are not full of warnings.
func (s *SiteStatus) AssumedCapability() int {
	if s.Node == "" && s.Agent == "" && s.Capability == 0 {
		return wire.Capability
	}
	return s.Capability
}

// Outdated reports whether the site runs a version before wire.OldestRelease. Such a site keeps its apps, reports,
// backups, undo and kubectl. It gets no new content but its upgrade, and takes no orders.
func (s *SiteStatus) Outdated() bool { return s.AssumedCapability() < wire.OldestCapability }

// The cause and the remedy for a site that is Outdated.
const (
	OutdatedCause  = "the site's atoll is older than " + wire.OldestRelease + ", so the site keeps its apps and gets nothing new but its upgrade"
	OutdatedRemedy = "upgrade atoll there (docs/fleet/upgrade.md)"
	OutdatedText   = OutdatedCause + "; " + OutdatedRemedy
)
