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
