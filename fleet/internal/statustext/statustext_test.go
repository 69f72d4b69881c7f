package statustext_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
)

func TestQuotedWordsDecideNothing(t *testing.T) {
	const failure = "rolled back: " + statustext.TradeFailure + "check sale fails"
	for _, text := range []string{
		"waits for db to be healthy; db has failed: " + failure,
		"warning: " + failure,
		"rolled back: Job/shop/migrate failed: busy; meanwhile rolledBack; " + failure,
	} {
		expect(t, text, statustext.Parse(text).Activated().StoppedTrade(), false)
	}
	_, byHub := statustext.HubHalt("halted for stocktaking", "a-user")
	expect(t, "a user's reason", byHub, false)
	expect(t, "a silent site", statustext.IsVouch("no node of the site reaches the hub"), false)
}

// Parsing loses no byte, whatever a site sends.
func FuzzParse(f *testing.F) {
	all := released(f)
	for _, s := range all.Apps {
		f.Add(s.Text)
	}
	for _, s := range all.Halts {
		f.Add(s.Text)
	}
	f.Add("rolled back: ; and now: ")
	f.Fuzz(func(t *testing.T, text string) {
		app, status := statustext.Parse(text), statustext.WithFacts(wire.AppStatus{Text: text})
		expect(t, text, app.Activated().Warning, status.Warning())
		if app.Warning == "" && strings.HasSuffix(text, wire.WarningMark) { // an empty warning has no fact
			return
		}
		app.Warning = "" // Format would shorten the text for it
		expect(t, text, app.Format(), status.WithoutWarning().Text)
		if halt, ok := statustext.ParseHalt(text); ok {
			expect(t, text, halt.Format(), text)
		}
	})
}
