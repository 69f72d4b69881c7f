package worker

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records"
)

func TestReasonFor(t *testing.T) {
	out := &records.Search{Suspect: "new", StandIn: "old"}
	tentative, withJobs := &records.Probation{Tentative: true}, &records.Probation{Tentative: true, RunsJobs: true}
	for name, row := range map[string]struct {
		key         string
		undoes      *records.Probation
		search      *records.Search
		deleteHooks bool
		want        activeReason
	}{
		"no search":                      {key: "new", want: asAssigned},
		"a correction":                   {key: "newer", search: out, want: asAssigned},
		"taken back":                     {key: "old", undoes: tentative, want: asStandIn},
		"a new app is taken back":        {undoes: tentative, deleteHooks: true, want: asStandIn},
		"the last resort":                {key: "old", undoes: withJobs, search: out, want: asLastResort},
		"a last resort with delete hook": {undoes: withJobs, deleteHooks: true, want: asRollback},
		"put back":                       {key: "new", search: out, want: asPutBack},
		"a removal is put back":          {search: &records.Search{StandIn: "old"}, want: asPutBack},
		"found guilty":                   {key: "old", undoes: &records.Probation{}, search: out, want: asRollback},
	} {
		got := reasonFor(row.key, row.undoes, row.search, row.deleteHooks)
		if got != row.want {
			t.Errorf("%s: reason %d, want %d", name, got, row.want)
		}
	}
}
