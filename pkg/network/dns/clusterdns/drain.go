package clusterdns

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"

	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node/registration"
)

const (
	// DrainTimeout bounds the delay that Drain adds to a stop.
	DrainTimeout = 6 * time.Second
	// propagation covers a watch event and kube-proxy's minimum sync period of up to one second, on every node.
	propagation = 1250 * time.Millisecond
	// drainWriteTimeout is short, because a node without quorum must stop too.
	drainWriteTimeout = 2 * time.Second
)

// Drain is the component that takes the node out of the Service kube-dns when atoll stops. Add it last, so that it stops
// while DNS, kube-proxy and the API still run. Publish undoes it at the next start.
type Drain struct {
	Client   kubernetes.Interface
	NodeName string
	Slices   discoverylisters.EndpointSliceLister // the node's view, which knows the endpoints of dead nodes as such
	// AwaitRules returns when the local kube-proxy has written its rules after the given time, or when ctx ends.
	AwaitRules func(ctx context.Context, after time.Time)
	Log        *slog.Logger
}

var _ run.Component = Drain{}

// Name implements run.Component.
func (Drain) Name() string { return "dns-drain" }

// Run implements run.Component.
func (d Drain) Run(ctx context.Context, ready func()) error {
	ready()
	<-ctx.Done()
	// The work begins with the stop.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), DrainTimeout)
	defer cancel()
	if err := d.drain(ctx); err != nil {
		d.Log.Warn("some DNS queries will fail until atoll runs again on this node", "err", err)
	}
	return nil
}

func (d Drain) drain(ctx context.Context) error {
	own, replaceable := d.endpoint()
	if !replaceable {
		return nil
	}
	// While the endpoint is terminating and serving, kube-proxy sends it no new queries. Once it is no longer serving,
	// kube-proxy deletes its conntrack entries, which would catch each client that reuses a source port. Both in one step
	// would lose the replies to queries in flight.
	for _, serving := range []bool{true, false} {
		own.Conditions = discoveryv1.EndpointConditions{Ready: new(false), Serving: &serving, Terminating: new(true)}
		sent := time.Now()
		if err := d.store(ctx, own); err != nil {
			return fmt.Errorf("withdraw the DNS endpoint: %w", err)
		}
		retry.Sleep(ctx, propagation)
		// The local rules matter most: nothing updates them until the next process runs.
		d.AwaitRules(ctx, sent)
	}
	d.Log.Info("DNS endpoint withdrawn")
	return nil
}

// endpoint returns the node's endpoint, and whether that is ready and another node can take its queries.
func (d Drain) endpoint() (own discoveryv1.Endpoint, replaceable bool) {
	selector := labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: "kube-dns"})
	all, _ := d.Slices.EndpointSlices(metav1.NamespaceSystem).List(selector) // listers do not fail
	var published, others bool
	for _, slice := range all {
		for _, e := range slice.Endpoints {
			switch {
			case e.Conditions.Ready != nil && !*e.Conditions.Ready:
			case slice.Name == "kube-dns-"+d.NodeName:
				own, published = e, true
			default:
				others = true
			}
		}
	}
	return own, published && others
}

func (d Drain) store(ctx context.Context, e discoveryv1.Endpoint) error {
	ctx, cancel := context.WithTimeout(ctx, drainWriteTimeout)
	defer cancel()
	patch, err := json.Marshal(struct {
		Endpoints []discoveryv1.Endpoint `json:"endpoints"`
	}{[]discoveryv1.Endpoint{e}})
	if err != nil {
		return err
	}
	_, err = d.Client.DiscoveryV1().EndpointSlices(metav1.NamespaceSystem).Patch(ctx, "kube-dns-"+d.NodeName,
		types.MergePatchType, patch, metav1.PatchOptions{FieldManager: registration.FieldManager})
	return err
}
