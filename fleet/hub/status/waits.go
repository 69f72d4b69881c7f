package status

import (
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

// countWaits counts the sites that stage, wait or are on hold, by their last reports.
func countWaits(st *hubapi.Status, all []*api.Site) {
	for _, site := range all {
		switch apps := site.Status.Apps; {
		case apps.Staging > 0:
			st.Staging++
		case apps.Staged > 0:
			st.Staged++
		}
		if site.Status.Phase == api.PhaseConnected && site.Status.BackupLink() != "" {
			st.Metered++
		}
		if site.Status.Ahead() {
			st.Ahead++
		}
		if hold := site.Status.Hold; hold != nil {
			st.Holds = append(st.Holds, hubapi.Trouble{Site: site.Name, Message: hold.Reason})
		}
	}
	slices.SortFunc(st.Holds, func(a, b hubapi.Trouble) int { return strings.Compare(a.Site, b.Site) })
	st.OnHold, st.Holds = len(st.Holds), st.Holds[:min(len(st.Holds), maxProblems)]
}
