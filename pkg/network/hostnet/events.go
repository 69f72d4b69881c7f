package hostnet

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/run"
)

// Events returns the component that publishes repairs as events of the Node. No repair waits for the API.
func (l *Ledger) Events(client typedcorev1.EventInterface, node string) run.Component {
	return run.Func("host-network-events", func(ctx context.Context, ready func()) error {
		// The ledger limits each entry. The default limits would let one entry hide the others.
		most := announceBurst * len(List())
		limits := record.CorrelatorOptions{BurstSize: most, MaxEvents: most, QPS: 1}
		events := record.NewBroadcaster(record.WithContext(ctx), record.WithCorrelatorOptions(limits))
		defer events.Shutdown()
		events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: client})
		recorder := events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "atoll", Host: node})
		object := &corev1.ObjectReference{Kind: "Node", Name: node, UID: types.UID(node)} // as the kubelet names a Node
		ready()
		for {
			select {
			case <-ctx.Done():
				return nil
			case message := <-l.events:
				recorder.Event(object, corev1.EventTypeWarning, "HostNetworkRepaired", message)
			}
		}
	})
}
