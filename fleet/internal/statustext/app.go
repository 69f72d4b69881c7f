// Package statustext writes and reads the status sentences on which decisions depend.
//
// Sites, hubs and regions of different versions exchange, store and hash these sentences, so their wording is a format:
// docs/reference/formats.md lists them and tests/compat has their vectors. Give a new fact a field of its own
// instead of a new sentence.
package statustext

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Rollback is what a site has done about a failed release. The values are the words that begin the text.
type Rollback string

// The stages of a rollback.
const (
	NoRollback    Rollback = ""
	RollingBack   Rollback = "rolling back: "
	RolledBack    Rollback = "rolled back: "
	NotRolledBack Rollback = "not rolled back, although " // the site keeps the release, as with `rollback: hold`
)

// TradeFailure begins the Reason of a release that has stopped the trade.
const TradeFailure = "the site could not trade after this release: "

const (
	nowMark       = "; and now: "
	meanwhileMark = "; meanwhile "
)

// App is wire.AppStatus.Text in fields. The format has no escapes, so a field ends at the first separator inside it.
type App struct {
	Rollback Rollback
	Reason   string // explains the state; with a Rollback, why the release failed, as sites and backups store it
	Now      string // a later problem, of the release that the site has returned to
	Warning  string
}

// Format returns the text. Only a text with a Warning is shortened, by wire.AppStatus.WithWarning.
func (a App) Format() string {
	text := string(a.Rollback) + a.Reason
	if a.Now != "" {
		text += nowMark + a.Now
	}
	return wire.AppStatus{Text: text}.WithWarning(a.Warning).Text
}

// Parse reads the text of a site of any version. Words that it does not know are the Reason. It does not allocate,
// because the hub calls it for every app of every site several times in a rollout.
func Parse(text string) App {
	status := wire.AppStatus{Text: text}
	a := App{Reason: status.WithoutWarning().Text, Warning: status.Warning()}
	for _, stage := range [...]Rollback{RollingBack, RolledBack, NotRolledBack} {
		if reason, found := strings.CutPrefix(a.Reason, string(stage)); found {
			a.Rollback, a.Reason = stage, reason
			break
		}
	}
	if reason, now, _ := strings.Cut(a.Reason, nowMark); now != "" {
		a.Reason, a.Now = reason, now
	}
	return a
}

// RollsBack reports whether the site is rolling the release back, or has done so.
func (a App) RollsBack() bool { return a.Rollback == RollingBack || a.Rollback == RolledBack }

// StoppedTrade reports whether the site blames an outage on this app's release. Quoting the failure of another app,
// such as a dependency, does not count.
func (a App) StoppedTrade() bool { return strings.HasPrefix(a.Reason, TradeFailure) }

// Metrics returns the verdict that begins the Reason, or "". After a rollback that is the failed release's verdict,
// whereas wire.AppStatus.Metrics is only about the release that runs.
func (a App) Metrics() wire.MetricsVerdict { return wire.AppStatus{Text: a.Reason}.Metrics() }

// Meanwhile returns the text of an app whose next release waits, for example for a window, while the activated release
// is in trouble.
func Meanwhile(wait string, activated wire.AppStatus) string {
	text := wait + meanwhileMark + string(activated.State)
	if activated.Text != "" {
		text += "; " + activated.Text
	}
	return text
}

// Activated returns the status of the activated release in a text from Meanwhile, and any other status unchanged.
func (a App) Activated() App {
	_, rest, found := strings.Cut(a.Reason, meanwhileMark)
	if !found || a.Rollback != NoRollback {
		return a
	}
	_, text, _ := strings.Cut(rest, "; ") // skips the state, which is also in wire.Wait.Running
	activated := Parse(text)
	activated.Now, activated.Warning = a.Now, a.Warning
	return activated
}
