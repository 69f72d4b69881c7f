package trade_test

import (
	"slices"
	"testing"

	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/trade"
)

func TestWebhooksAndOverloadedDisksInTheVerdict(t *testing.T) {
	type causes = []status.TradeCause
	covering := func(namespace string) []trade.Webhook {
		return []trade.Webhook{{Name: "policy", Namespaces: []string{namespace}}}
	}
	overload := map[string]string{"n1": "pod ads/signage saturated the disk of n1"}
	for _, row := range []struct {
		name  string
		db    trade.App
		facts trade.Facts
		state status.TradeState
		want  causes
	}{
		{"running pods need no webhook", trade.App{Running: true}, trade.Facts{Webhooks: covering("shop")}, status.AtRisk, causes{status.WebhookBlocking}},
		{"a pod waits for the webhook", trade.App{}, trade.Facts{Webhooks: covering("shop")}, status.CannotTrade, causes{status.WebhookBlocking, status.AppStopped}},
		{"a pod has its own fault", trade.App{Why: "keeps exiting"}, trade.Facts{Webhooks: covering("shop")}, status.CannotTrade, causes{status.AppStopped, status.WebhookBlocking}},
		{"the shop is exempt", trade.App{Running: true}, trade.Facts{Webhooks: covering("ads")}, status.CanTrade, nil},
		{"an overload is a risk", trade.App{Running: true}, trade.Facts{DiskOverloads: overload}, status.AtRisk, causes{status.DiskOverloaded}},
		{"an overload excuses no release", trade.App{}, trade.Facts{DiskOverloads: overload}, status.CannotTrade, causes{status.AppStopped, status.DiskOverloaded}},
	} {
		row.db.Name, row.db.Namespace, row.db.Need = "db", "shop", trade.Needed
		row.facts.Apps = []trade.App{row.db}
		verdict := trade.Decide(row.facts)
		var got causes
		for _, r := range verdict.Reasons {
			got = append(got, r.Cause)
		}
		if verdict.State != row.state || !slices.Equal(got, row.want) {
			t.Errorf("%s: %s because of %v", row.name, verdict.State, got)
		}
	}
}
