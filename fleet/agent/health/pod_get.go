package health

import (
	"net"
	"net/http"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/cluster"
)

// PodTransport sends a GET to a pod's address and, if a NetworkPolicy is in the way, from inside the pod's network. It
// uses no proxy, and keeps no connection.
type PodTransport struct {
	Cluster *cluster.Cluster
	Pod     *corev1.Pod
	Port    int32
}

// RoundTrip implements http.RoundTripper.
func (t PodTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Close = true
	direct := &http.Transport{DialContext: (&net.Dialer{Timeout: atAddress}).DialContext, MaxResponseHeaderBytes: 64 << 10}
	if answer, err := direct.RoundTrip(r); err == nil {
		return answer, nil
	}
	return podPort{t.Cluster.Config, t.Pod.Namespace, t.Pod.Name, t.Port}.RoundTrip(r)
}
