package health

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

// toPod is the end of a forwarded port in a pod's network: port 8080 is where the pod listens.
type toPod struct{ address string }

func (p toPod) PortForward(ctx context.Context, _, _ string, port int32, stream io.ReadWriteCloser) error {
	if port != 8080 {
		return &net.OpError{Op: "dial", Err: net.ErrClosed}
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", p.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	go func() { _, _ = io.Copy(conn, stream) }()
	_, err = io.Copy(stream, conn)
	return err
}

// A NetworkPolicy that lets in pods alone drops what this node sends to the pods of another: nothing answers at the address of the Service. The
// pod is then asked from inside, through the kubelet's own server of forwarded ports.
func TestHTTPRuleBehindAPolicy(t *testing.T) {
	answers := http.StatusOK
	pod := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "pos.shop" || r.URL.Path != "/healthz" {
			t.Errorf("asked for %s of %s", r.URL, r.Host)
		}
		w.WriteHeader(answers)
	}))
	defer pod.Close()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	checktest.NoError(t, err)
	_ = silent.Close()
	port := silent.Addr().(*net.TCPAddr).Port

	reply := func(o any) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(o)
		}
	}
	service := corev1.Service{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Service"}, ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "pos"},
		Spec: corev1.ServiceSpec{ClusterIP: "127.0.0.1", Ports: []corev1.ServicePort{{Name: "metrics", Port: int32(port) + 1}, {Name: "http", Port: int32(port)}}}}
	endpoint := func(name string, ready bool) discoveryv1.Endpoint {
		return discoveryv1.Endpoint{Conditions: discoveryv1.EndpointConditions{Ready: &ready}, TargetRef: &corev1.ObjectReference{Kind: "Pod", Namespace: "shop", Name: name}}
	}
	slices := discoveryv1.EndpointSliceList{TypeMeta: metav1.TypeMeta{APIVersion: "discovery.k8s.io/v1", Kind: "EndpointSliceList"}, Items: []discoveryv1.EndpointSlice{{
		Ports:     []discoveryv1.EndpointPort{{Name: ptr.To("metrics"), Port: ptr.To[int32](9090)}, {Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
		Endpoints: []discoveryv1.Endpoint{endpoint("pos-starts", false), endpoint("pos-runs", true)},
	}}}
	api := http.NewServeMux()
	api.Handle("GET /api/v1/namespaces/shop/services/pos", reply(service))
	api.HandleFunc("GET /apis/discovery.k8s.io/v1/namespaces/shop/endpointslices", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("labelSelector") != "kubernetes.io/service-name=pos" {
			t.Errorf("lists endpoints with %s", r.URL.RawQuery)
		}
		reply(slices)(w, r)
	})
	ctx, giveUp := context.WithCancel(t.Context()) // of the last check, once that waits for the node
	defer giveUp()
	gone := make(chan struct{}) // closed: the pod's node does not answer the API
	api.HandleFunc("POST /api/v1/namespaces/shop/pods/pos-runs/portforward", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-gone:
			giveUp()
			<-r.Context().Done()
		default:
			portforward.ServePortForward(w, r, toPod{pod.Listener.Addr().String()}, "pos-runs", "", nil, time.Minute, time.Minute, []string{"portforward.k8s.io"})
		}
	})
	server := httptest.NewServer(api)
	defer server.Close()

	cfg := &rest.Config{Host: server.URL}
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Service"), meta.RESTScopeNamespace)
	mapper.Add(discoveryv1.SchemeGroupVersion.WithKind("EndpointSlice"), meta.RESTScopeNamespace)
	mapper.Add(discoveryv1.SchemeGroupVersion.WithKind("EndpointSliceList"), meta.RESTScopeNamespace)
	web, err := client.New(cfg, client.Options{Mapper: mapper})
	checktest.NoError(t, err)
	c := &cluster.Cluster{Config: cfg, Client: web}
	look := func() Verdict {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return httpHealth(ctx, c, wire.HTTPRule{Namespace: "shop", Service: "pos", Port: port, Path: "/healthz"})
	}
	if v := look(); v.State != wire.StateHealthy {
		t.Errorf("a pod that is well: %+v", v)
	}
	answers = http.StatusServiceUnavailable
	if v := look(); v.State != wire.StateProgressing || !strings.Contains(v.Text, "503") {
		t.Errorf("a pod that is not: %+v", v)
	}
	close(gone)
	if v := httpHealth(ctx, c, wire.HTTPRule{Namespace: "shop", Service: "pos", Port: port, Path: "/healthz"}); v.State != wire.StateProgressing || !strings.Contains(v.Text, "no answer") {
		t.Errorf("a pod whose node is gone: %+v", v)
	}
}
