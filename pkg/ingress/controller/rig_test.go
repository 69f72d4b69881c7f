package controller_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/ingress/controller"
	"github.com/atollhq/atoll/pkg/ingress/ingresses"
	"github.com/atollhq/atoll/pkg/ingress/proxy"
	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// rig is a leading node with the real controller and proxy, on a fake API. The proxy listens on loopback.
type rig struct {
	t          *testing.T
	api        *fake.Clientset
	controller *controller.Controller
	proxy      *localProxy
	leads      atomic.Bool
	usesHubCA  atomic.Bool
	ciphers    atomic.Pointer[[]uint16]
	created    int
}

const nodeAndVIP = "192.0.2.9 192.0.2.1"

func newRig(t *testing.T, others ...source.Source) *rig {
	log := slog.New(slog.DiscardHandler)
	r := &rig{t: t, api: fake.NewSimpleClientset()}
	r.proxy = &localProxy{t: t, real: proxy.New(log), ports: map[uint16]uint16{}, changed: make(chan struct{}, 1)}
	r.leads.Store(true)
	r.apply(`{apiVersion: v1, kind: Node, metadata: {name: n1}, status: {addresses: [{type: InternalIP, address: 192.0.2.1}]}}`,
		`{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: atoll}, spec: {controller: atoll.dev/ingress}}`)
	factory := informers.NewSharedInformerFactory(r.api, 0)
	r.controller = controller.New(controller.Config{
		NodeName: "n1", ClusterDomain: "cluster.local", Proxy: r.proxy, Reader: r.api, Writer: r.api, UsesHubCA: r.usesHubCA.Load,
		Sources: append(others, ingresses.New(ingresses.Config{Reader: r.api, Writer: r.api})),
		Leads:   r.leads.Load, VIPs: func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.0.2.9")} },
		Factory: factory, EndpointSlices: factory.Discovery().V1().EndpointSlices().Informer(),
		Reserved:   map[uint16]string{22: "SSH"},
		HoldsPorts: func(s *corev1.Service) bool { return s.Spec.Type == corev1.ServiceTypeLoadBalancer },
		LookupHost: func(_ context.Context, host string) ([]netip.Addr, error) {
			if host != "erp.test" {
				return nil, &net.DNSError{IsNotFound: host != "silent.test"}
			}
			return []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("192.0.2.50")}, nil
		},
		CipherSuites: func() []uint16 { return ptr.Deref(r.ciphers.Load(), nil) },
	}, log)
	ctx, cancel := context.WithCancel(context.Background())
	factory.Start(ctx.Done())
	done := make(chan error)
	go func() { done <- r.controller.Run(ctx, func() {}) }()
	t.Cleanup(func() {
		cancel()
		must(t, <-done)
		factory.Shutdown()
		r.proxy.real.Close()
	})
	// The fake API loses what changes between a list and its watch.
	r.eventually("the first round", func() error {
		class, err := r.api.NetworkingV1().IngressClasses().Get(ctx, "atoll", metav1.GetOptions{})
		if err == nil && len(class.Annotations) == 0 {
			err = errors.New("the class is not the default")
		}
		return err
	})
	return r
}

// localProxy moves the table's ports to free ones on loopback.
type localProxy struct {
	t       *testing.T
	real    *proxy.Proxy
	changed chan struct{}

	mu    sync.Mutex
	table route.Table
	ports map[uint16]uint16
}

func (p *localProxy) Apply(table route.Table) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.table, table.Listeners = table, slices.Clone(table.Listeners)
	for i := range table.Listeners {
		l := &table.Listeners[i]
		if p.ports[l.Port] == 0 {
			free := httptest.NewUnstartedServer(nil)
			p.ports[l.Port] = netip.MustParseAddrPort(free.Listener.Addr().String()).Port()
			free.Close()
		}
		l.Address, l.Port = netip.MustParseAddr("127.0.0.1"), p.ports[l.Port]
	}
	if problems := p.real.Apply(table); len(problems) > 0 {
		p.t.Errorf("the proxy refuses part of the table: %v", problems)
	}
}

func (p *localProxy) current() route.Table {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table
}

func (p *localProxy) Serving() (ports []uint16) {
	for _, l := range p.current().Listeners {
		ports = append(ports, l.Port)
	}
	return ports
}

func (p *localProxy) Stored() route.Table       { return p.current() }
func (p *localProxy) Problems() []route.Problem { return nil }
func (p *localProxy) Changed() <-chan struct{}  { return p.changed }

// dial connects to the proxy, whatever the host.
func (p *localProxy) dial(ctx context.Context, _, address string) (net.Conn, error) {
	var port uint16
	_, _ = fmt.Sscan(address[strings.LastIndex(address, ":")+1:], &port)
	p.mu.Lock()
	port = p.ports[port]
	p.mu.Unlock()
	return (&net.Dialer{}).DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", port))
}

// apply creates or replaces objects. Each is younger than those before it.
func (r *rig) apply(manifests ...string) {
	r.t.Helper()
	for _, text := range manifests {
		object, kind, err := scheme.Codecs.UniversalDeserializer().Decode([]byte("---\n"+text), nil, nil)
		must(r.t, err)
		m := object.(metav1.Object)
		r.created++
		m.SetCreationTimestamp(metav1.Unix(int64(1e9+r.created), 0))
		m.SetUID(types.UID(fmt.Sprint(r.created)))
		if m.GetNamespace() == "" && kind.Kind != "Node" && kind.Kind != "IngressClass" {
			m.SetNamespace("shop")
		}
		resource, _ := meta.UnsafeGuessKindToResource(*kind)
		if err = r.api.Tracker().Create(resource, object, m.GetNamespace()); apierrors.IsAlreadyExists(err) {
			err = r.api.Tracker().Update(resource, object, m.GetNamespace())
		}
		must(r.t, err)
	}
}

func (r *rig) delete(manifest string) {
	r.t.Helper()

	object, kind, err := scheme.Codecs.UniversalDeserializer().Decode([]byte("---\n"+manifest), nil, nil)
	must(r.t, err)
	resource, _ := meta.UnsafeGuessKindToResource(*kind)
	must(r.t, r.api.Tracker().Delete(resource, "shop", object.(metav1.Object).GetName()))
}

// service makes a Service with the port 80, named web, that leads to a server on loopback.
func (r *rig) service(name, portFields string, server net.Addr) {
	r.apply(fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{name: web, port: 80, %s}]}}`, name, portFields),
		fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %s, labels: {kubernetes.io/service-name: %[1]s}},
  addressType: IPv4, ports: [{name: web, port: %d}], endpoints: [{addresses: [127.0.0.1], conditions: {ready: true, serving: true}}]}`, name, server.(*net.TCPAddr).Port))
}

// echo makes Services whose pods answer with the Service's name and the request's URI.
func (r *rig) echo(names ...string) {
	for _, name := range names {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			_, _ = io.Copy(io.Discard, req.Body)
			fmt.Fprint(w, name, " ", req.RequestURI)
		}))
		r.t.Cleanup(server.Close)
		r.service(name, "", server.Listener.Addr())
	}
}

// ingress returns an Ingress. "n/" and "t/" abbreviate the prefixes of annotations. Each rule is "HOST TYPE PATH SERVICE",
// with "-" for no host, and spec holds further fields.
func ingress(name, annotations, spec string, rules ...string) string {
	annotations = strings.NewReplacer(" n/", " nginx.ingress.kubernetes.io/", " t/", " traefik.ingress.kubernetes.io/").Replace(" " + annotations)
	var list []string
	for _, rule := range rules {
		f := strings.Fields(rule)
		list = append(list, fmt.Sprintf(`{host: %q, http: {paths: [{pathType: %s, path: %q, backend: {service: {name: %s, port: {name: web}}}}]}}`,
			strings.TrimPrefix(f[0], "-"), f[1], f[2], f[3]))
	}
	return fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {%s}}, spec: {rules: [%s], %s}}`,
		name, annotations, strings.Join(list, ", "), spec)
}

// client trusts the site CA, as served by the proxy, and the further roots.
func (r *rig) client(roots ...[]byte) *http.Client {
	pool := x509.NewCertPool()
	if ca, err := r.api.CoreV1().Secrets("atoll-ingress").Get(r.t.Context(), "site-ca", metav1.GetOptions{}); err == nil && len(roots) == 0 {
		pool.AppendCertsFromPEM(ca.Data["ca.crt"])
	}
	for _, root := range roots {
		pool.AppendCertsFromPEM(root)
	}
	return &http.Client{
		Transport:     &http.Transport{DialContext: r.proxy.dial, DisableKeepAlives: true, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: pool}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// answer is the body of a 200, and otherwise the status with the Location.
func answer(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if response.StatusCode == http.StatusOK {
		return string(body)
	}
	return strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", response.Header.Get("Location")))
}

// answers waits until all URLs have their answers at the same time. The arguments are pairs.
func (r *rig) answers(pairs ...string) {
	r.t.Helper()
	r.eventually("the answers", func() error {
		var errs []error
		for pair := range slices.Chunk(pairs, 2) {
			if got := answer(r.client().Get(pair[0])); got != pair[1] {
				errs = append(errs, fmt.Errorf("%s: got %q, want %q", pair[0], got, pair[1]))
			}
		}
		return errors.Join(errs...)
	})
}

func (r *rig) hasAddresses(name, want string) {
	r.t.Helper()
	r.eventually("the status of "+name, func() error {
		ing, err := r.api.NetworkingV1().Ingresses("shop").Get(r.t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		var got []string
		for _, address := range ing.Status.LoadBalancer.Ingress {
			got = append(got, address.IP)
		}
		if strings.Join(got, " ") != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

func (r *rig) hasEvent(name, reason, text string) {
	r.t.Helper()
	r.eventually("an event of "+name, func() error {
		list, err := r.api.Tracker().List(corev1.SchemeGroupVersion.WithResource("events"), corev1.SchemeGroupVersion.WithKind("Event"), "")
		if err != nil {
			return err
		}
		var seen []string
		for _, e := range list.(*corev1.EventList).Items {
			if seen = append(seen, e.Message); e.InvolvedObject.Name == name && e.Reason == reason && strings.Contains(e.Message, text) {
				return nil
			}
		}
		return fmt.Errorf("no %s with %q among %q", reason, text, seen)
	})
}

func (r *rig) eventually(what string, check func() error) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			r.t.Fatalf("%s: %v", what, err)
		}
	}
}

var must = checktest.NoError
