package health

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/portforward"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport/spdy"
	"k8s.io/streaming/pkg/httpstream"
	spdystream "k8s.io/streaming/pkg/httpstream/spdy"
)

// podPort is the way to a port of a pod from inside the pod's own network, as kubectl port-forward takes it: the site's API has the kubelet of the
// pod's node open the connection there. It is the same from every node, and no NetworkPolicy stands in it.
//
// It is an http.RoundTripper for one request, and its connection ends with the context of that.
type podPort struct {
	api            *rest.Config
	namespace, pod string
	port           int32
}

// RoundTrip implements http.RoundTripper.
func (p podPort) RoundTrip(r *http.Request) (*http.Response, error) {
	conn, err := p.connect(r.Context())
	if err != nil {
		return nil, fmt.Errorf("reach port %d of pod %s/%s: %w", p.port, p.namespace, p.pod, err)
	}
	var stream httpstream.Stream
	for _, kind := range []string{corev1.StreamTypeError, corev1.StreamTypeData} { // an error ends the data as well, so nobody reads it
		headers := http.Header{}
		headers.Set(corev1.StreamType, kind)
		headers.Set(corev1.PortHeader, strconv.Itoa(int(p.port)))
		headers.Set(corev1.PortForwardRequestIDHeader, "0")
		if stream, err = conn.CreateStream(headers); err != nil {
			return nil, err
		}
	}
	if err := r.Write(stream); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(stream), r)
}

func (p podPort) connect(ctx context.Context) (httpstream.Connection, error) {
	trust, err := rest.TLSConfigFor(p.api)
	if err != nil {
		return nil, err
	}
	// The upgrade does not look at its context while it waits for the answer, which takes long when the pod's node is gone.
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
		}
		return conn, err
	}
	upgrade, err := spdystream.NewRoundTripperWithConfig(spdystream.RoundTripperConfig{UpgradeTransport: &http.Transport{TLSClientConfig: trust, DialContext: dial}})
	if err != nil {
		return nil, err
	}
	as, err := rest.HTTPWrappersForConfig(p.api, upgrade)
	if err != nil {
		return nil, err
	}
	base, _, err := rest.DefaultServerUrlFor(p.api)
	if err != nil {
		return nil, err
	}
	url := base.JoinPath("api", "v1", "namespaces", p.namespace, "pods", p.pod, "portforward").String()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return nil, err
	}
	conn, _, err := spdy.NegotiateStreaming(spdy.NewUpgraderForStreaming(upgrade), &http.Client{Transport: as}, r, portforward.PortForwardV1Name)
	return conn, err
}
