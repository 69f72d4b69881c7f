package alert

import (
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// sourceDelay outlasts one failed pull at the default interval.
const sourceDelay = 5 * time.Minute

// appendSources appends the sources whose commits are refused or cannot be pulled.
func appendSources(found []Finding, sources []*api.Source) []Finding {
	for _, s := range sources {
		if s.Status.State == "Failed" && !s.Spec.Suspend {
			found = append(found, Finding{
				Key: Key{Type: alertapi.SourceFailing, Subject: s.Name}, Delay: sourceDelay,
				Text: withCause("source "+s.Name+" is failing", wire.OneLine(s.Status.Message)),
			})
		}
	}
	return found
}
