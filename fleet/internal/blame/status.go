package blame

import "strings"

// FailurePrefix begins the reason of every change that has stopped the trade. Backups store reasons and the hub reads
// them, so do not reword the prefix.
const FailurePrefix = "the site could not trade after this release: "

// NotRolledBack precedes the reason in the status of an app that keeps the change.
const NotRolledBack = "not rolled back, although "

// InStatus reads the text of an app's status: whether the app's change is among those that stopped the trade, and
// whether the site takes that change back.
func InStatus(text string) (stoppedTrade, rollsBack bool) {
	before, _, found := strings.Cut(text, FailurePrefix)
	return found, found && !strings.HasSuffix(before, NotRolledBack)
}
