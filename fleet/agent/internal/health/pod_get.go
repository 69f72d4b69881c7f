package health

import (
	"context"
	"net"
	"net/http"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/agent/internal/cluster"
)

// GetFromPod sends a GET to a pod's address and, if a NetworkPolicy is in the way, from inside the pod's network. It
// uses no proxy and follows no redirect. The connection ends with ctx.
func GetFromPod(ctx context.Context, c *cluster.Cluster, pod *corev1.Pod, port int32, path, accept string) (*http.Response, error) {
	address := net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(int(port)))
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/"+strings.TrimPrefix(path, "/"), nil)
	if err != nil {
		return nil, err
	}
	r.Close = true
	r.Header.Set("Accept", accept)
	direct := &http.Transport{DialContext: (&net.Dialer{Timeout: atAddress}).DialContext, MaxResponseHeaderBytes: 64 << 10}
	if answer, err := direct.RoundTrip(r); err == nil {
		return answer, nil
	}
	return podPort{c.Config, pod.Namespace, pod.Name, port}.RoundTrip(r)
}
