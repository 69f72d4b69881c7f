// Package statustext writes and reads the status sentences whose wording is a format.
//
// Sites, hubs and regions of different versions exchange, store and hash these sentences: docs/reference/formats.md
// lists them and tests/compat has their vectors. Decisions about an app use wire.AppFacts, which WithFacts supplies for
// a site of 0.6. Give a new fact a field of its own instead of a new sentence.
package statustext

import (
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// rollbackWords begin the text of a failed release.
var rollbackWords = map[wire.Rollback]string{
	wire.RollingBack: "rolling back: ", wire.RolledBackFully: "rolled back: ", wire.NotRolledBack: "not rolled back, although ",
}

// The beginnings of the text of an app that runs, and that the verdict may still take back.
const (
	AwaitsProof = "waits for proof that the site still trades"
	PutBack     = "put back after an outage that may have had another cause"
	Unexplained = "no release explains the outage"
)

// TradeFailure begins the Reason of a release that has stopped the trade.
const TradeFailure = "the site could not trade after this release: "

const (
	nowMark       = "; and now: "
	meanwhileMark = "; meanwhile "
)

// App is wire.AppStatus.Text in fields. The format has no escapes, so a field ends at the first separator inside it.
type App struct {
	Rollback wire.Rollback
	Reason   string // explains the state; with a Rollback, why the release failed, as sites and backups store it
	Now      string // a later problem, of the release that the site has returned to
	Warning  string
}

// Format returns the text. Only a text with a Warning is shortened, by wire.AppStatus.WithWarning.
func (a App) Format() string {
	text := rollbackWords[a.Rollback] + a.Reason
	if a.Now != "" {
		text += nowMark + a.Now
	}
	return wire.AppStatus{Text: text}.WithWarning(a.Warning).Text
}

// WithFacts gives its facts to a status that a site or hub of 0.6 has sent or stored.
func WithFacts(st wire.AppStatus) wire.AppStatus {
	if st.Facts.Stated || st.Text == "" {
		return st
	}
	a := Parse(st.Text)
	activated := a.Activated()
	st.Facts = wire.AppFacts{
		Rollback: activated.Rollback, StoppedTrade: activated.StoppedTrade(), Metrics: App{Reason: st.Text}.Metrics(), Warning: a.Warning,
		Suspect: strings.HasPrefix(st.Text, AwaitsProof) || strings.HasPrefix(st.Text, PutBack) || strings.HasPrefix(st.Text, Unexplained),
	}
	return st
}

// Parse takes a text apart. Words that it does not know are the Reason.
func Parse(text string) (a App) {
	if warning, alone := strings.CutPrefix(text, wire.WarningMark); alone {
		return App{Warning: warning}
	}
	a.Reason, a.Warning, _ = strings.Cut(text, "; "+wire.WarningMark)
	for stage, words := range rollbackWords {
		if reason, found := strings.CutPrefix(a.Reason, words); found {
			a.Rollback, a.Reason = stage, reason
			break
		}
	}
	if reason, now, _ := strings.Cut(a.Reason, nowMark); now != "" {
		a.Reason, a.Now = reason, now
	}
	return a
}

// StoppedTrade reports whether the site blames an outage on this app's release. Quoting the failure of another app,
// such as a dependency, does not count.
func (a App) StoppedTrade() bool { return strings.HasPrefix(a.Reason, TradeFailure) }

// Metrics returns the verdict that begins the Reason, or "". After a rollback that is the failed release's verdict,
// whereas wire.AppStatus.Metrics is only about the release that runs.
func (a App) Metrics() wire.MetricsVerdict {
	if prefix, _, _ := strings.Cut(a.Reason, ": "); wire.MetricsVerdict(prefix).Known() {
		return wire.MetricsVerdict(prefix)
	}
	return ""
}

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
	if !found || a.Rollback != wire.NoRollback {
		return a
	}
	_, text, _ := strings.Cut(rest, "; ") // skips the state, which is also in wire.Wait.Running
	activated := Parse(text)
	activated.Now, activated.Warning = a.Now, a.Warning
	return activated
}
