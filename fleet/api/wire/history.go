package wire

import (
	"errors"
	"time"
)

// MaxHistoryEvents is how many events one report may carry.
const MaxHistoryEvents = 500

// History is in every report of a site that keeps its own timeline. For other sites the hub derives one from reports.
type History struct {
	// Events are those that the hub has not confirmed, by the site's clock. A site may repeat them.
	Events []Event `json:"events,omitempty"`
	// CompleteSince is set once after each connection, when no event is left to send. It says that the hub now has every
	// change of the verdict since that time, including those while the site was offline.
	CompleteSince time.Time `json:"completeSince,omitzero"`
}

// Event is one entry of a site's timeline.
type Event struct {
	Time time.Time `json:"time"`
	// Kind is release, rollback, app, verdict, connection, node, device, alert or operation. A newer site may send others.
	Kind string `json:"kind"`
	// Subject is the release, node, device, type of alert, or cause of the verdict.
	Subject string `json:"subject,omitempty"`
	// State is set for the kind verdict.
	State TradeState `json:"state,omitempty"`
	Text  string     `json:"text"`
	// By is the user who ordered the change. Only the hub sets it.
	By string `json:"by,omitempty"`
	// App and Bundle, which is empty for a removal, let the hub find the release that changed the app: a site knows only
	// one release for all its apps. Only a site sets them.
	App    string `json:"app,omitempty"`
	Bundle Digest `json:"bundle,omitempty"`
}

// check cuts the texts to size. h may be nil.
func (h *History) check() error {
	if h == nil {
		return nil
	}
	if len(h.Events) > MaxHistoryEvents {
		return errors.New("report: too many events")
	}
	for i := range h.Events {
		e := &h.Events[i]
		e.Kind, e.Subject, e.Text, e.By = OneLine(clip(e.Kind)), OneLine(e.Subject), OneLine(e.Text), ""
		if !ValidName(e.App) || (e.Bundle != "" && !e.Bundle.Valid()) {
			e.App, e.Bundle = "", ""
		}
		if e.State != "" && e.State != CannotTrade && !e.State.Trades() {
			e.State = TradeUnknown
		}
	}
	return nil
}
