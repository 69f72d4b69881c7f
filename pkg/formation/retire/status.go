package retire

import (
	"time"

	"github.com/atollhq/atoll/pkg/status"
)

// Status replaces the report of a node that has left and is still stopping. That node sees no quorum, so its ordinary
// report would advise a recovery, which would split the site.
func Status(dataDir string) (r status.Report, leaving bool) {
	keys, leaving := Marked(dataDir)
	if !leaving {
		return r, false
	}
	text, _ := Explain(keys)
	return status.Report{
		Now: time.Now(), Summary: "this node is being retired",
		Problems: []status.Problem{{
			Severity: status.Note, Text: text, Remedy: "wait a minute; if this lasts, run `atoll node retire` on another server to finish",
		}},
	}, true
}
