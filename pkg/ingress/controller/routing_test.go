package controller_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// The cases are those of the tables "Examples" and "Hostname wildcards" in Kubernetes' documentation of Ingress.
func TestDocumentedMatching(t *testing.T) {
	r := newRig(t)
	r.echo("s0", "s1", "s2")
	var want []string
	for i, row := range []struct{ paths, request, service string }{
		{"Prefix /", "/any/thing", "s0"},
		{"Exact /foo", "/foo", "s0"},
		{"Exact /foo", "/bar", ""},
		{"Exact /foo", "/foo/", ""},
		{"Exact /foo", "/FOO", ""},
		{"Exact /foo/", "/foo", ""},
		{"Prefix /foo", "/foo", "s0"},
		{"Prefix /foo", "/foo/", "s0"},
		{"Prefix /foo/", "/foo", "s0"},
		{"Prefix /foo/", "/foo/", "s0"},
		{"Prefix /aaa/bb", "/aaa/bbb", ""},
		{"Prefix /aaa/bbb", "/aaa/bbb/ccc", "s0"},
		{"Prefix /aaa/bbb", "/aaa/bbbxyz", ""},
		{"Prefix /, Prefix /aaa", "/aaa/ccc", "s1"},
		{"Prefix /, Prefix /aaa, Prefix /aaa/bbb", "/aaa/bbb", "s2"},
		{"Prefix /, Prefix /aaa, Prefix /aaa/bbb", "/ccc", "s0"},
		{"Prefix /aaa", "/ccc", ""},
		{"Prefix /foo, Exact /foo", "/foo", "s1"},
		{"Prefix /foo/, Exact /foo", "/foo", "s1"},
		{"ImplementationSpecific /foo", "/foobar", "s0"},
	} {
		var rules []string
		for n, path := range strings.Split(row.paths, ", ") {
			rules = append(rules, fmt.Sprintf("case%d.test %s s%d", i, path, n))
		}
		r.apply(ingress(fmt.Sprint("case", i), "", "", rules...))
		got := row.service + " " + row.request
		if row.service == "" {
			got = "404"
		}
		for _, scheme := range []string{"http", "https"} {
			want = append(want, fmt.Sprintf("%s://case%d.test%s", scheme, i, row.request), got)
		}
	}
	r.apply(ingress("wild", "", "", "*.foo.com Prefix / s0", "own.foo.com Prefix /own s1"))
	r.answers(append(want,
		"https://bar.foo.com/", "s0 /", "http://baz.bar.foo.com/", "404", "http://foo.com/", "404",
		"http://OWN.foo.com/own", "s1 /own", "http://own.foo.com/other", "s0 /other")...)
}

func TestDefaultBackends(t *testing.T) {
	r := newRig(t)
	r.echo("app", "own", "site", "any")
	backend := func(name string) string { return "defaultBackend: {service: {name: " + name + ", port: {number: 80}}}" }
	r.apply(ingress("app", "", backend("own"), "app.test Prefix /app app"))
	r.answers("http://app.test/app", "app /app", "http://app.test/x", "own /x", "http://other.test/", "own /")

	r.apply(ingress("site", "", backend("site")), ingress("second", "", backend("any")), ingress("hostless", "", "", "- Prefix /any any"))
	r.answers("http://app.test/x", "own /x", "http://other.test/", "site /", "http://app.test/any", "any /any", "https://192.0.2.9/any", "any /any")
	r.hasEvent("second", "NotServed", "the older Ingress shop/site")
}

func TestConflicts(t *testing.T) {
	r := newRig(t)
	r.echo("a", "b")
	older := ingress("z-older", "", "", "till.test Prefix /pay a")
	r.apply(older, ingress("a-younger", "", "", "till.test Prefix /pay/ b", "till.test Prefix /other b"), ingress("renamed", "", "", "till.test Prefix /other b"))
	r.answers("http://till.test/pay", "a /pay", "http://till.test/other", "b /other")
	r.hasEvent("a-younger", "NotServed", "till.test/pay/ already belongs to Ingress shop/z-older")
	r.hasAddresses("z-older", nodeAndVIP)
	r.hasAddresses("renamed", nodeAndVIP)
	r.hasAddresses("a-younger", "")

	r.delete(older)
	r.answers("http://till.test/pay", "b /pay")
	r.hasAddresses("a-younger", nodeAndVIP)
}

// A route that cannot be served keeps its requests from the catch-all path of the same backend, and leaves that path alone.
func TestBadIngressesFailClosed(t *testing.T) {
	r := newRig(t)
	r.echo("app", "canary")
	r.apply(
		ingress("canary", `n/canary: "true", n/canary-weight: "5"`, "", "app.test Prefix / canary"),
		ingress("good", `n/limit-rps: "5"`, "", "app.test Prefix / app"),
		ingress("auth", "n/auth-proxy-set-headers: extra", "", "app.test Prefix /admin app"),
		ingress("middleware", "t/router.middlewares: shop-auth@kubernetescrd", "", "app.test Prefix /ops app"),
		ingress("range", "n/whitelist-source-range: office", "", "app.test Prefix /office app"),
		ingress("regex", `n/use-regex: "true"`, "", "app.test ImplementationSpecific /api/(?!public) app", "app.test ImplementationSpecific /(?!x) app"),
		ingress("typo", "", "", "app.test Prefix /typo nothing"),
	)
	r.answers("http://app.test/", "app /", "http://app.test/admin/x", "503", "https://app.test/ops", "503", "http://app.test/office", "503",
		"http://app.test/api/private", "503", "http://app.test/typo", "503")
	r.hasAddresses("good", nodeAndVIP)
	r.hasEvent("good", "AnnotationIgnored", "limit-rps is not supported")
	for name, text := range map[string]string{
		"canary": "HTTPRoute", "auth": "auth-proxy-set-headers may restrict access", "middleware": "router.middlewares", "range": `unusable value "office"`,
		"regex": "not an RE2 expression", "typo": "the Service shop/nothing does not exist",
	} {
		r.hasEvent(name, "NotServed", text)
		r.hasAddresses(name, "")
	}
}

func TestAnnotations(t *testing.T) {
	r := newRig(t)
	r.echo("app", "other")
	tls := func(host string) string { return "tls: [{hosts: [" + host + "]}]" }
	r.apply(
		ingress("rewrite", "n/rewrite-target: /$2", "", "rewrite.test ImplementationSpecific /something(/|$)(.*) app"),
		ingress("beside", "", "", "rewrite.test Prefix /plain other"),
		ingress("root", "n/rewrite-target: /", "", "root.test Prefix /app app", "root.test Prefix / other"),
		ingress("regex", `n/use-regex: "true"`, "", "regex.test ImplementationSpecific /foo/.* other", "regex.test ImplementationSpecific /foo/bar/[0-9]+ app"),
		ingress("nginx", "", "ingressClassName: nginx, "+tls("nginx.test"), "nginx.test Prefix / app", "nginx.test Prefix /.well-known/acme-challenge/x other"),
		ingress("nginx-off", `kubernetes.io/ingress.class: nginx, n/ssl-redirect: "false"`, tls("off.test"), "off.test Prefix / app"),
		ingress("traefik", "", "ingressClassName: traefik, "+tls("traefik.test"), "traefik.test Prefix / app"),
		ingress("force", `n/force-ssl-redirect: "true"`, "", "force.test Prefix / app"),
		ingress("app-root", "n/app-root: /start, n/server-alias: alias.test", "", "start.test Prefix / app"),
		ingress("moved", "n/permanent-redirect: https://new.test/x", "", "moved.test Prefix / nothing"),
		ingress("kept", `n/temporal-redirect: "https://new.test$request_uri", n/temporal-redirect-code: "307"`, "", "kept.test Prefix / nothing"),
		ingress("lan", "n/whitelist-source-range: 10.0.0.0/8", "", "lan.test Prefix / app"),
		ingress("local", "n/allowlist-source-range: 127.0.0.1, n/proxy-body-size: 1k", "", "local.test Prefix / app"),
		ingress("deny", "n/denylist-source-range: 127.0.0.0/8", "", "deny.test Prefix / app"),
		ingress("secure", `t/router.entrypoints: websecure, t/router.tls: "true"`, "", "split.test Prefix / app"),
		ingress("plain", "t/router.entrypoints: web", "", "split.test Prefix / other"),
		ingress("low", "", "", "priority.test Prefix /long/path other"),
		ingress("high", `t/router.priority: "100"`, "", "priority.test Prefix / app"),
		ingress("cors", `n/enable-cors: "true", n/cors-allow-origin: "https://a.test", n/affinity: cookie`, "", "cors.test Prefix / app"),
	)
	r.answers(
		"http://rewrite.test/something", "app /", "http://rewrite.test/SomeThing/new?a=b", "app /new?a=b", "http://rewrite.test/somethingelse", "404",
		"http://rewrite.test/plain/x", "other /plain/x", "http://root.test/app/x", "app /", "http://root.test/x", "other /x",
		"http://regex.test/foo/bar/12", "app /foo/bar/12", "http://regex.test/foo/bar/x", "other /foo/bar/x",
		"http://nginx.test/a?b", "308 https://nginx.test/a?b", "https://nginx.test/a", "app /a",
		"http://nginx.test/.well-known/acme-challenge/x", "other /.well-known/acme-challenge/x",
		"http://off.test/", "app /", "http://traefik.test/", "app /", "http://force.test/", "308 https://force.test/",
		"http://start.test/", "302 http://start.test/start", "https://alias.test/start", "app /start",
		"http://moved.test/a", "301 https://new.test/x", "http://kept.test/a?b", "307 https://new.test/a?b",
		"http://lan.test/", "403", "http://local.test/", "app /", "http://deny.test/", "403",
		"https://split.test/", "app /", "http://split.test/", "other /", "http://priority.test/long/path", "app /long/path",
	)
	r.hasAddresses("plain", nodeAndVIP)
	r.hasAddresses("moved", nodeAndVIP)
	for size, want := range map[int]string{1024: "app /", 1025: "413"} {
		if got := answer(r.client().Post("http://local.test/", "text/plain", strings.NewReader(strings.Repeat("x", size)))); got != want {
			t.Errorf("a body of %d bytes: got %q, want %q", size, got, want)
		}
	}
	request := httptest.NewRequest(http.MethodGet, "http://cors.test/", nil)
	request.RequestURI, request.Header = "", http.Header{"Origin": {"https://a.test"}}
	response, err := r.client().Do(request)
	must(t, err)
	must(t, response.Body.Close())
	if h := response.Header; h.Get("Access-Control-Allow-Origin") != "https://a.test" || !strings.HasPrefix(h.Get("Set-Cookie"), "INGRESSCOOKIE=") {
		t.Errorf("CORS and affinity: %v", h)
	}
}

func TestProtocols(t *testing.T) {
	r := newRig(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	rpc := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	go func() { _ = rpc.Serve(listener) }()
	defer rpc.Stop()
	r.service("h2c", "appProtocol: kubernetes.io/h2c", listener.Addr())
	r.service("rpc", "", listener.Addr())

	secure := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/slow" {
			<-req.Context().Done()
		} else if conn, err := websocket.Accept(w, req, nil); err == nil {
			_ = conn.Write(req.Context(), websocket.MessageText, []byte(req.Host+" "+req.Header.Get("X-Forwarded-Proto")))
			_ = conn.Close(websocket.StatusNormalClosure, "")
		}
	}))
	defer secure.Close()
	r.service("secure", "", secure.Listener.Addr())
	r.apply(ingress("h2c", "", "", "h2c.test Prefix / h2c"), ingress("rpc", "n/backend-protocol: GRPC", "", "rpc.test Prefix / rpc"),
		ingress("secure", `n/backend-protocol: HTTPS, n/proxy-read-timeout: "2", n/upstream-vhost: inner.test`, "", "secure.test Prefix / secure"))
	for _, name := range []string{"h2c", "rpc", "secure"} {
		r.hasAddresses(name, nodeAndVIP)
	}

	roots := r.client().Transport.(*http.Transport).TLSClientConfig
	for target, security := range map[string]credentials.TransportCredentials{"h2c.test:80": insecure.NewCredentials(), "rpc.test:443": credentials.NewTLS(roots)} {
		conn, err := grpc.NewClient("passthrough:///"+target, grpc.WithTransportCredentials(security),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return r.proxy.dial(ctx, "tcp", address) }))
		must(t, err)
		reply, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), &grpc_health_v1.HealthCheckRequest{})
		if reply.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
			t.Errorf("gRPC to %s: %v, %v", target, reply, err)
		}
		must(t, conn.Close())
	}
	conn, _, err := websocket.Dial(t.Context(), "wss://secure.test/", &websocket.DialOptions{HTTPClient: r.client()})
	must(t, err)
	defer func() { _ = conn.CloseNow() }()
	if _, text, err := conn.Read(t.Context()); string(text) != "inner.test https" {
		t.Errorf("WebSocket: %q, %v", text, err)
	}
	r.answers("http://secure.test/slow", "504")
}

func TestEndpoints(t *testing.T) {
	r := newRig(t)
	service := func(name, spec string) string {
		return fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{name: other, port: 81}, {name: web, port: 80}], %s}}`, name, spec)
	}
	slice := func(service, endpoints string) string {
		return fmt.Sprintf(`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: %s, labels: {kubernetes.io/service-name: %[1]s}},
  addressType: IPv4, ports: [{name: other, port: 1}, {name: web, port: 8080}], endpoints: [%s]}`, service, endpoints)
	}
	const others = `{addresses: [192.0.2.2], conditions: {ready: false, serving: false}},
  {addresses: [192.0.2.3], conditions: {ready: false, serving: true, terminating: true}}`
	r.apply(service("ready", ""), slice("ready", "{addresses: [192.0.2.4]}, "+others), service("ending", "clusterIP: None"), slice("ending", others),
		service("inside", "type: ExternalName, externalName: ready.shop.svc.cluster.local."), service("outside", "type: ExternalName, externalName: erp.test"),
		ingress("all", "", "", "- Prefix /a ready", "- Prefix /b ending", "- Prefix /c inside", "- Prefix /d outside"))
	r.eventually("the endpoints", func() error {
		got := map[string]string{}
		for _, l := range r.proxy.current().Listeners {
			for _, rule := range l.Hosts[0].Rules {
				for _, b := range rule.Backends {
					got[b.Name] = fmt.Sprint(b.Endpoints)
				}
			}
		}
		// The rig resolves erp.test to loopback too, which must be left out.
		const want = "map[shop/ending:80:[192.0.2.3:8080] shop/inside:80:[192.0.2.4:8080] shop/outside:80:[192.0.2.50:80] shop/ready:80:[192.0.2.4:8080]]"
		if fmt.Sprint(got) != want {
			return fmt.Errorf("got %v, want %s", got, want)
		}
		return nil
	})
}
