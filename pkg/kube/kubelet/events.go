package kubelet

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	nodeutil "k8s.io/component-helpers/node/util"
	"k8s.io/kubernetes/cmd/kubelet/app/options"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	upstream "k8s.io/kubernetes/pkg/kubelet"
	"k8s.io/kubernetes/pkg/kubelet/events"
)

// recordEvents gives the kubelet a recorder that writes to an eventSink.
func recordEvents(ctx context.Context, deps *upstream.Dependencies, server *options.KubeletServer) error {
	if server.KubeConfig == "" { // a standalone kubelet has no client
		return nil
	}
	node, err := nodeutil.GetHostname(server.HostnameOverride)
	if err != nil {
		return err
	}
	broadcaster := record.NewBroadcaster(record.WithContext(ctx))
	broadcaster.StartStructuredLogging(3)
	broadcaster.StartRecordingToSink(eventSink{deps})
	deps.Recorder = broadcaster.NewRecorder(legacyscheme.Scheme, corev1.EventSource{Component: "kubelet", Host: node})
	return nil
}

// eventSink drops the warning "invalid capacity 0 on image filesystem" of the first image collection, which runs at
// every start before the disk has been measured. A repeat of that warning is real, and is written.
type eventSink struct {
	deps *upstream.Dependencies // gets its EventClient before the first event
}

func (s eventSink) api() record.EventSink {
	return &typedcorev1.EventSinkImpl{Interface: s.deps.EventClient.Events("")}
}

func (s eventSink) Create(e *corev1.Event) (*corev1.Event, error) {
	if e.Reason == events.InvalidDiskCapacity && e.Count == 1 {
		return e, nil
	}
	return s.api().Create(e)
}

func (s eventSink) Update(e *corev1.Event) (*corev1.Event, error) { return s.api().Update(e) }

func (s eventSink) Patch(e *corev1.Event, data []byte) (*corev1.Event, error) {
	return s.api().Patch(e, data)
}
