package cli

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// runsNoApps reports whether a site with a quorum has nothing to trade with, so that waiting changes nothing. Cause
// names only the first problem, which after a recovery is the missing servers. The lack of apps then ends the text.
func runsNoApps(v *api.SiteTrade) bool {
	return v.Current() && v.Cause != wire.CauseNoQuorum &&
		(v.Cause == wire.CauseNoApps || strings.HasSuffix(v.Text, "; no app for trading is installed"))
}
