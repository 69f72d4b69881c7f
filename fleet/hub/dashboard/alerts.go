package dashboard

import (
	"context"
	"net/http"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/api/hubapi/alertapi"
	"github.com/atollhq/atoll/internal/prose"
)

// Alerts is the hub's list of firing alerts.
type Alerts interface {
	// List returns the alerts as far as they are about the sites that sees takes; nil takes all.
	List(ctx context.Context, sees func(labels map[string]string) bool) (alertapi.List, error)
}

func (d *Dashboard) alerts(w http.ResponseWriter, r viewing) {
	if d.cfg.Alerts == nil {
		d.fail(w, ErrNotFound)
		return
	}
	list, err := d.cfg.Alerts.List(r.Context(), r.viewer.Sees)
	if err != nil {
		d.fail(w, err)
		return
	}
	answer(w, r.Request, list)
}

// AlertSummary counts the firing alerts as far as they are about the sites that sees takes; nil takes all.
type AlertSummary func(sees func(labels map[string]string) bool) alertapi.Summary

// alertCache counts once for each scope, because every open page asks twice a second while sites change.
type alertCache struct {
	summary AlertSummary

	mu      sync.Mutex
	byScope map[string]alertapi.Summary
}

// SetAlerts has the alerts counted again, and the board sent to the browsers.
func (f *Fleet) SetAlerts(summary AlertSummary) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.alerts = &alertCache{summary: summary, byScope: map[string]alertapi.Summary{}}
	f.seq++
	f.board = f.seq
	f.wake()
}

func (c *alertCache) of(v *Viewer) alertapi.Summary {
	if c == nil {
		return alertapi.Summary{}
	}
	if v.Scope == "" {
		return c.summary(v.Sees)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, known := c.byScope[v.Scope]
	if !known {
		s = c.summary(v.Sees)
		c.byScope[v.Scope] = s
	}
	return s
}

// alertSentence counts the alerts.
func alertSentence(s alertapi.Summary) []Part {
	tone := map[string]string{alertapi.Critical: toneBad, alertapi.Warning: toneShort}[s.Severity]
	end := "."
	if s.Acknowledged > 0 {
		end = " (" + thousands(s.Acknowledged) + " acknowledged)."
	}
	return []Part{{plural(s.Firing, "alert"), tone}, {Text: " " + are(s.Firing) + " firing" + end}}
}

// haltsInNews is how many halted runs and host updates the news names.
const haltsInNews = 2

// alertNews names the halted runs and host updates, and the most urgent other alert.
func alertNews(s alertapi.Summary) (sentences [][]Part) {
	for _, text := range s.Halted[:min(len(s.Halted), haltsInNews)] {
		sentences = append(sentences, []Part{{upper(text), toneBad}, {Text: "."}})
	}
	if more := len(s.Halted) - haltsInNews; more > 0 {
		sentences = append(sentences, []Part{{thousands(more) + " more halted", toneBad}, {Text: "."}})
	}
	if s.First != "" {
		text, end := prose.Truncate(s.First, 160), "."
		if len(text) < len(s.First) {
			end = "…"
		}
		sentences = append(sentences, []Part{{Text: "Alert: " + strings.TrimSuffix(text, ".") + end}})
	}
	return sentences
}

// joined puts a space between the sentences that are not empty.
func joined(sentences ...[]Part) []Part {
	all := []Part{}
	for _, parts := range sentences {
		if len(all) > 0 && len(parts) > 0 {
			all = append(all, Part{Text: " "})
		}
		all = append(all, parts...)
	}
	return all
}
