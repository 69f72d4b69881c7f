package trade

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/internal/contract/need"
	"github.com/atollhq/atoll/pkg/status"
)

// DiskOverloadRemedy is the advice for a pod that has filled or saturated a disk.
const DiskOverloadRemedy = "make the app write less, or give it an ephemeral-storage limit or a disk of its own; " +
	"the label " + need.Label + " says whether the node may stop the app"

// noPod is App.Why of a workload whose pod has not been created.
const noPod = "no pod exists"

// Webhook is a fail-closed admission webhook for pods whose backend has no ready pod.
type Webhook struct {
	Name       string
	Object     string // the configuration, as kubectl takes it
	Namespace  string // of the backend
	Service    string
	Why        string   // the backend is not ready, if that is known
	Namespaces []string // that the webhook covers
}

// overloadReasons never stops the trade, so that a release that brought such a pod is still blamed for failing checks.
func (f Facts) overloadReasons() (out []reason) {
	for _, node := range slices.Sorted(maps.Keys(f.DiskOverloads)) {
		out = append(out, reason{TradeReason: status.TradeReason{
			Cause: status.DiskOverloaded, Text: f.DiskOverloads[node], Remedy: DiskOverloadRemedy, Names: []string{node},
		}})
	}
	return out
}

// webhookReasons returns either the webhooks that keep a needed app down, or the others. Running pods need no webhook.
func (f Facts) webhookReasons(stopping bool) (out []reason) {
	for _, w := range f.Webhooks {
		covered := func(a App) bool { return a.mayTrade() && slices.Contains(w.Namespaces, a.Namespace) }
		waits := func(a App) bool { return covered(a) && !a.Running && (a.Why == "" || a.Why == noPod) && f.essential(a) }
		if !slices.ContainsFunc(f.Apps, covered) || slices.ContainsFunc(f.Apps, waits) != stopping {
			continue
		}
		r := status.TradeReason{
			Cause: status.WebhookBlocking, Names: []string{w.Name},
			Text: "webhook " + w.Name + " blocks the replacement of pods, because its Service " + w.Namespace + "/" + w.Service + " has no ready pod",
			Remedy: "see `kubectl -n " + w.Namespace + " get pods`, and give the webhook's backend two replicas on different nodes, " +
				"or exempt the shop's namespaces in " + w.Object,
		}
		if w.Why != "" {
			r.Text += ": " + w.Why
		}
		out = append(out, reason{r, stopping})
	}
	return out
}
