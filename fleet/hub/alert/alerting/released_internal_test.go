package alerting

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/alert"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
)

func TestAlertsOfReleases(t *testing.T) {
	for _, fixture := range []string{"882947c5/hub/alerts.jsonl", "993c5ade/hub/alerts.jsonl"} {
		rows := sitestest.Recorded(t, fixture)
		var state alert.State
		var outbox outboxRecord
		load(t.Context(), &row{sites: rows.Store, kind: kindAlerts, name: "state", log: slog.Default()}, &state)
		load(t.Context(), &row{sites: rows.Store, kind: kindOutbox, name: "Receiver", log: slog.Default()}, &outbox)
		rows.Whole(kindAlerts, "state", &state)
		rows.Whole(kindOutbox, "Receiver", outbox)
		if len(state.Groups) != 1 || !state.Groups[0].Members[0].Critical || len(outbox.Queue) != 1 || outbox.Queue[0].Rejections != 7 {
			t.Errorf("%s: the alerts are %+v, and the outbox is %+v", fixture, state.Groups, outbox)
		}
	}
}
