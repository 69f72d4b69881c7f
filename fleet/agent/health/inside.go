package health

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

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
	_, data, err := p.open(r.Context()) // an error ends the data as well
	if err != nil {
		return nil, err
	}
	if err := r.Write(data); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(data), r)
}

// accepts reports whether something listens on the port. The kubelet reports only a refusal, so silence means yes.
func (p podPort) accepts(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	failures, _, err := p.open(ctx)
	if err != nil {
		return false
	}
	defer time.AfterFunc(time.Second, cancel).Stop()
	n, _ := failures.Read(make([]byte, 1)) // it ends with the connection
	return n == 0
}

// open returns the two streams of a forwarded connection.
func (p podPort) open(ctx context.Context) (failures, data httpstream.Stream, err error) {
	conn, err := p.connect(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("reach port %d of pod %s/%s: %w", p.port, p.namespace, p.pod, err)
	}
	create := func(kind string) (httpstream.Stream, error) {
		headers := http.Header{}
		headers.Set(corev1.StreamType, kind)
		headers.Set(corev1.PortHeader, strconv.Itoa(int(p.port)))
		headers.Set(corev1.PortForwardRequestIDHeader, "0")
		return conn.CreateStream(headers)
	}
	if failures, err = create(corev1.StreamTypeError); err == nil {
		data, err = create(corev1.StreamTypeData)
	}
	return failures, data, err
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
