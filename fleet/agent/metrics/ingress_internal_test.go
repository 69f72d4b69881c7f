package metrics

import (
	"context"
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/traffic"
)

// teamAPI lets its client read the namespace shop, which has the HTTPRoute till.
type teamAPI struct {
	client.Client
	pods []corev1.Pod
}

func (*teamAPI) Get(_ context.Context, key client.ObjectKey, o client.Object, _ ...client.GetOption) error {
	if key.Namespace != "shop" {
		return apierrors.NewForbidden(schema.GroupResource{Resource: "ingresses"}, key.Name, errors.New("not yours"))
	}
	if key.Name != "till" || o.GetObjectKind().GroupVersionKind().Kind != "HTTPRoute" {
		return apierrors.NewNotFound(schema.GroupResource{}, key.Name)
	}
	return nil
}

func (a *teamAPI) List(_ context.Context, list client.ObjectList, _ ...client.ListOption) error {
	list.(*corev1.PodList).Items = a.pods
	return nil
}

func newIngressBench(t *testing.T, namespace, name string) *bench {
	return newBench(t, &wire.MetricRule{
		Namespace: namespace, Ingress: name, Path: "/sales/", Ratio: &wire.MetricRatio{Bad: traffic.FailuresSelector, Total: traffic.RequestsMetric},
		Max: 0.05, Period: time.Minute, MinEvents: 50, OnBreach: wire.BreachRollback,
	})
}

func (b *bench) afterIngress(d time.Duration, api *teamAPI, nodes ...traffic.Reading) {
	read := func(context.Context, traffic.Object) []traffic.Reading { return nodes }
	readings, err := b.rules[0].scrapeIngress(b.t.Context(), &cluster.Cluster{Client: api}, read)
	b.now = b.now.Add(d)
	b.observe(b.rules[0], readings, err, b.now)
}

// node has counts since a boot, and failures on a path that the rule does not select.
func node(name string, boot int64, requests ...uint64) traffic.Reading {
	counts := traffic.Counts{Route: traffic.Route{Path: "/sales"}, Since: time.Unix(boot, 0)}
	copy(counts.Requests[:], requests)
	other := traffic.Counts{Route: traffic.Route{Path: "/"}, Requests: [traffic.Statuses]uint64{traffic.ServerError: requests[0]}}
	return traffic.Reading{Node: name, Counts: []traffic.Counts{counts, other}}
}

func TestARuleOnTheIngress(t *testing.T) {
	b := newIngressBench(t, "shop", "till")
	api := &teamAPI{pods: []corev1.Pod{{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &metav1.Time{Time: time.Now().Add(time.Hour)}}}}}
	for failed := range uint64(3) { // the release before fails its last requests
		b.afterIngress(time.Second, api, node("n1", 1, 100, 0, 0, 100*failed))
	}
	b.want(wire.MetricsPending, "0 of 50 so far, and counting begins when the replaced pods have stopped")
	api.pods[0].DeletionTimestamp.Time = time.Now().Add(-time.Hour) // stuck on a dead node
	b.afterIngress(time.Second, api, node("n1", 1, 100, 0, 0, 300))
	b.afterIngress(time.Second, api, node("n1", 1, 100, 0, 0, 400), traffic.Reading{Node: "n2"})
	b.afterIngress(time.Second, api, node("n1", 1, 110, 0, 0, 401), node("n2", 2, 9))
	b.want(wire.MetricsPending, "20 of 50")
	b.afterIngress(time.Hour, api, traffic.Reading{Node: "n1", Err: errors.New("reboots")}, node("n2", 2, 9))
	b.want(wire.MetricsPending, "a node does not give its ingress's figures")
	b.afterIngress(time.Second, api, node("n1", 3, 20, 0, 6, 1, 2, 1), node("n2", 2, 9))
	if st := b.want(wire.MetricsBreached, "10 % of 50 events"); !st.RollBack {
		t.Errorf("%+v", st)
	}
}

func TestARuleNeedsAnIngressThatItMayRead(t *testing.T) {
	for object, want := range map[traffic.Object]string{
		{Namespace: "shop", Name: "til"}:   "namespace shop has no Ingress or route til",
		{Namespace: "other", Name: "till"}: "forbidden",
	} {
		b := newIngressBench(t, object.Namespace, object.Name)
		for sold := range uint64(5) {
			b.afterIngress(time.Hour, &teamAPI{}, node("n1", 1, 100*sold))
		}
		b.want(wire.MetricsUnreadable, want)
	}
}
