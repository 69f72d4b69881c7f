package gateway

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/pkg/ingress/route"
	"github.com/atollhq/atoll/pkg/ingress/source"
)

// resolver has every Service and Secret but those named "missing", and notes which Secrets it is asked for.
type resolver struct {
	source.Resolver
	secrets []string
}

func (*resolver) Backend(service types.NamespacedName, _ intstr.IntOrString) (route.Backend, error) {
	if service.Name == "missing" {
		return route.Backend{}, fmt.Errorf("Service %s %w", service, source.ErrNoService)
	}
	return route.Backend{Name: service.String(), Weight: 1}, nil
}

func (r *resolver) Certificate(secret types.NamespacedName) (route.Certificate, error) {
	r.secrets = append(r.secrets, secret.String())
	if secret.Name == "missing" {
		return route.Certificate{}, fmt.Errorf("Secret %s %w", secret, source.ErrNoSecret)
	}
	return route.Certificate{Name: secret.String()}, nil
}

// parse reads objects of the form "Kind namespace/name spec", from the oldest on, and adds the class atoll.
func parse(specs ...string) (objects, error) {
	in := objects{namespaces: map[string]labels.Set{"team": {"tills": "yes"}, "vendor": {"fleet.atoll.dev/team": "vendor"}}}
	for i, line := range append([]string{"GatewayClass /atoll {controllerName: atoll.dev/gateway}"}, specs...) {
		words := strings.SplitN(line, " ", 3)
		kinds := watchedKinds()
		object := kinds[slices.IndexFunc(kinds, func(k watchedKind) bool { return string(k.kind) == words[0] })].empty
		namespace, name, _ := strings.Cut(words[1], "/")
		text := fmt.Sprintf("{metadata: {namespace: %q, name: %s, generation: 3, creationTimestamp: %q}, spec: %s}",
			namespace, name, time.Unix(int64(i), 0).UTC().Format(time.RFC3339), words[2])
		if err := yaml.UnmarshalStrict([]byte(text), object); err != nil {
			return in, err
		}
		in.add(object)
	}
	return in, nil
}

func mustParse(t *testing.T, specs ...string) objects {
	t.Helper()
	in, err := parse(specs...)
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func gatewayWith(listeners string) string {
	return "Gateway shop/main {gatewayClassName: atoll, listeners: [" + listeners + "]}"
}

const web = "{name: web, port: 80, protocol: HTTP}"

// routeTo is a route with the parent shop/main.
func routeTo(kindAndName, spec string) string {
	return kindAndName + " {parentRefs: [{namespace: shop, name: main}], " + spec + "}"
}

func exposed(conflict string) map[string]source.Exposure {
	return map[string]source.Exposure{"Gateway shop/main": {Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, Conflict: conflict}}
}

// describe prints the table and the statuses, one fact a line.
func describe(m model, exposures map[string]source.Exposure) string {
	var b strings.Builder
	for _, f := range m.frontends() {
		for _, l := range f.Listeners {
			for _, h := range l.Hosts {
				fmt.Fprintf(&b, "%s:%d [%s] has %d rules\n", f.Name, l.Port, h.Host, len(h.Rules))
				for _, r := range h.Rules {
					fmt.Fprintf(&b, "%s%s -> %d", r.Match.Host, r.Match.Path.Value, r.Status)
					for _, backend := range r.Backends {
						fmt.Fprintf(&b, " %s*%d%s", backend.Name, backend.Weight, map[bool]string{true: "!"}[backend.Invalid]+string(backend.Protocol))
					}
					b.WriteByte('\n')
				}
			}
		}
	}
	show := func(name string, conditions []metav1.Condition) {
		for _, c := range conditions {
			fmt.Fprintf(&b, "%s %s=%s %s: %s\n", name, c.Type, c.Status, c.Reason, c.Message)
		}
	}
	for _, u := range m.statusUpdates(exposures, metav1.Now()) {
		switch status := u.status.(type) {
		case gatewayv1.GatewayClassStatus:
			show(u.object.GetName(), status.Conditions)
		case gatewayv1.GatewayStatus:
			show(u.object.GetName(), status.Conditions)
			for _, l := range status.Listeners {
				fmt.Fprintf(&b, "%s attached=%d\n", l.Name, l.AttachedRoutes)
				show(string(l.Name), l.Conditions)
			}
		case gatewayv1.RouteStatus:
			for _, p := range status.Parents {
				show(u.object.GetName(), p.Conditions)
			}
		}
	}
	return b.String()
}

func TestTranslate(t *testing.T) {
	const toTill = "rules: [{backendRefs: [{name: till, port: 80}]}]"
	secure := func(name, host, ref string) string {
		return fmt.Sprintf("{name: %s, port: 443, protocol: HTTPS, hostname: %q, tls: {certificateRefs: [%s]}},", name, host, ref)
	}
	var hostnames, listeners []string
	for i := range 16 {
		hostnames = append(hostnames, fmt.Sprintf("h%d.example", i))
		listeners = append(listeners, fmt.Sprintf("{name: l%d, port: %d, protocol: HTTP}", i, 8000+i))
	}
	for name, row := range map[string]struct {
		objects []string
		want    []string // parts of the description; with a leading "~", parts that must be absent
	}{
		"the platform's route before a team's older one": {
			[]string{gatewayWith("{name: web, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}"),
				routeTo("HTTPRoute vendor/till", toTill), routeTo("HTTPRoute shop/till", toTill)},
			[]string{"/ -> 0 shop/till*1\n/ -> 0 vendor/till*1\n"},
		},
		"a canary by header and by weight": {
			[]string{gatewayWith(web), routeTo("HTTPRoute shop/till", `rules: [
				{backendRefs: [{name: v1, port: 80, weight: 90}, {name: v2, port: 80, weight: 10}, {name: v3, port: 80, weight: 0}]},
				{matches: [{headers: [{name: X-Lane, value: "7"}]}], backendRefs: [{name: v2, port: 80}]}]`)},
			[]string{"/ -> 0 shop/v2*1\n/ -> 0 shop/v1*90 shop/v2*10 shop/v3*0\n", "till Accepted=True", "web attached=1",
				"main Programmed=True", "main atoll.dev/NodeAddresses=True"},
		},
		"precedence by hostname, path type, length and age": {
			[]string{gatewayWith(web),
				routeTo("HTTPRoute shop/z", `rules: [{matches: [{path: {value: /}}, {path: {value: /a%20b}},
					{path: {type: RegularExpression, value: /r}}, {path: {type: Exact, value: /e}}], backendRefs: [{name: old, port: 80}]}]`),
				routeTo("HTTPRoute shop/a", toTill),
				routeTo("HTTPRoute shop/b", `hostnames: ["*.long.example", a.example], `+toTill)},
			[]string{"a.example/ -> 0 shop/till*1\n**.long.example/ -> 0 shop/till*1\n/e -> 0 shop/old*1\n(?:/r)$ -> 0 shop/old*1\n" +
				"/a b -> 0 shop/old*1\n/ -> 0 shop/old*1\n/ -> 0 shop/till*1\n"},
		},
		"Gateways are not merged": {
			[]string{gatewayWith(web), "Gateway shop/other {gatewayClassName: atoll, listeners: [" + web + "]}", routeTo("HTTPRoute shop/till", toTill)},
			[]string{"shop/main:80 [] has 1 rules", "shop/other:80 [] has 0 rules", "other Programmed=False AddressNotAssigned"},
		},
		"another controller's objects are left alone": {
			[]string{"GatewayClass /envoy {controllerName: example.com/envoy}",
				"Gateway shop/main {gatewayClassName: envoy, listeners: [" + web + "]}", routeTo("HTTPRoute shop/till", toTill)},
			[]string{"atoll Accepted=True", "~envoy", "~main", "~till"},
		},
		"an unsupported filter fails closed": {
			[]string{gatewayWith(web), routeTo("HTTPRoute shop/till", toTill), routeTo("HTTPRoute shop/admin", `rules: [{matches: [{path: {value: /admin}}],
				filters: [{type: ExtensionRef, extensionRef: {group: a, kind: Auth, name: x}}], backendRefs: [{name: till, port: 80}]}]`)},
			[]string{"/admin -> 500\n/ -> 0", "admin Accepted=False UnsupportedValue: spec.rules[0]: atoll does not support the filter ExtensionRef",
				"web attached=1"},
		},
		"one invalid rule leaves the others in service": {
			[]string{gatewayWith(web), routeTo("HTTPRoute shop/till",
				`rules: [{matches: [{path: {type: RegularExpression, value: "a)|(b"}}]}, {backendRefs: [{name: till, port: 80}]}]`)},
			[]string{"has 1 rules", "till Accepted=True", "till PartiallyInvalid=True UnsupportedValue: Dropped Rule spec.rules[0]: error parsing regexp"},
		},
		"a missing backend keeps its share": {
			[]string{gatewayWith(web), routeTo("HTTPRoute shop/till", "rules: [{backendRefs: [{name: till, port: 80}, {name: missing, port: 80, weight: 3}]}]")},
			[]string{"shop/till*1 shop/missing*3!", "till ResolvedRefs=False BackendNotFound: Service shop/missing does not exist"},
		},
		"a grant covers only what it names": {
			[]string{gatewayWith(web),
				`ReferenceGrant team/g {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: "", kind: Service, name: a}]}`,
				routeTo("HTTPRoute shop/till", "rules: [{backendRefs: [{namespace: team, name: a, port: 80}, {namespace: team, name: b, port: 80}]}]")},
			[]string{"team/a*1 team/b*1!", "till ResolvedRefs=False RefNotPermitted"},
		},
		"routes of other namespaces need the listener's permission": {
			[]string{gatewayWith(`{name: web, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: Selector, selector: {matchLabels: {tills: "yes"}}}}}`),
				routeTo("HTTPRoute team/in", toTill), routeTo("HTTPRoute guest/out", toTill)},
			[]string{"in Accepted=True", "out Accepted=False NotAllowedByListeners", "~guest/till"},
		},
		"a listener without its Secret keeps its hostname and serves nothing": {
			[]string{gatewayWith(secure("pay", "pay.example", "{name: missing}") + secure("rest", "*.example", "{name: tls}")), routeTo("HTTPRoute shop/till", toTill)},
			[]string{"[pay.example] has 0 rules", "[**.example] has 1 rules", "pay ResolvedRefs=False InvalidCertificateRef", "pay Programmed=False",
				"rest OverlappingTLSConfig=True", "main Accepted=True ListenersNotValid: listener pay: Secret shop/missing", "main Programmed=True"},
		},
		"neither side of a protocol conflict wins": {
			[]string{gatewayWith("{name: web, port: 443, protocol: HTTP}," + secure("tls", "a.example", "{name: tls}"))},
			[]string{"web Conflicted=True ProtocolConflict", "tls Accepted=False", "main Accepted=False ListenersNotValid", "~rules"},
		},
		"client certificate validation is refused, not skipped": {
			[]string{"Gateway shop/main {gatewayClassName: atoll, tls: {frontend: {default: {}}}, listeners: [" + secure("tls", "a.example", "{name: tls}") + "]}"},
			[]string{"main Accepted=False Invalid: atoll does not support the validation of client certificates", "main Programmed=False", "~rules"},
		},
		"a chosen address is refused": {
			[]string{"Gateway shop/main {gatewayClassName: atoll, addresses: [{value: 192.0.2.9}], listeners: [" + web + "]}"},
			[]string{"main Accepted=False UnsupportedAddress", "~rules"},
		},
		"gRPC takes a hostname from a younger HTTPRoute": {
			[]string{gatewayWith(web),
				routeTo("GRPCRoute shop/rpc", "hostnames: [rpc.example], rules: [{matches: [{method: {service: a.B}}], backendRefs: [{name: rpc, port: 80}]}]"),
				routeTo("HTTPRoute shop/any", toTill), routeTo("HTTPRoute shop/named", "hostnames: [till.example], "+toTill)},
			[]string{`rpc.example/a\.B/[^/]+$ -> 0 shop/rpc*1h2c`, "any Accepted=False HostnameConflict: GRPCRoute shop/rpc", "named Accepted=True"},
		},
		"a route beyond the limit displaces none": {
			[]string{gatewayWith(strings.Join(listeners, ",")), routeTo("HTTPRoute shop/till", toTill),
				routeTo("HTTPRoute shop/huge", "hostnames: ["+strings.Join(hostnames, ",")+"], rules: [{matches: ["+strings.Repeat("{},", 40)+"]}]")},
			[]string{"till Accepted=True", "huge Accepted=False TooManyRules", ":8000 [] has 1 rules"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := mustParse(t, row.objects...)
			got := describe(translate(in, &resolver{}), exposed(""))
			for _, want := range row.want {
				if part, absent := strings.CutPrefix(want, "~"); strings.Contains(got, part) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
			slices.Reverse(in.httpRoutes)
			slices.Reverse(in.gateways)
			if again := describe(translate(in, &resolver{}), exposed("")); again != got {
				t.Errorf("the result depends on the order of the objects:\n%s", again)
			}
		})
	}
}

// Resolving a Secret copies it to where every node can read it.
func TestSecretsAreResolvedOnlyWhenPermitted(t *testing.T) {
	var r resolver
	translate(mustParse(t,
		gatewayWith("{name: tls, port: 443, protocol: HTTPS, tls: {certificateRefs: [{namespace: team, name: a}, {namespace: bank, name: a}]}}"),
		`ReferenceGrant team/g {from: [{group: gateway.networking.k8s.io, kind: Gateway, namespace: shop}], to: [{group: "", kind: Secret}]}`,
		`ReferenceGrant bank/g {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: "", kind: Secret}]}`,
	), &r)
	if !slices.Equal(r.secrets, []string{"team/a"}) {
		t.Errorf("resolved %v", r.secrets)
	}
}

func TestStatusNamesWhatHoldsThePort(t *testing.T) {
	got := describe(translate(mustParse(t, gatewayWith(web)), &resolver{}), exposed("port 80 is used by the Ingresses"))
	const want = "main atoll.dev/NodeAddresses=False PortTaken: reachable only inside the cluster: port 80 is used by the Ingresses"
	if !strings.Contains(got, want) || !strings.Contains(got, "main Programmed=True") {
		t.Errorf("got:\n%s", got)
	}
}

func TestStatusIsWrittenOnceAndKeepsOtherControllersEntries(t *testing.T) {
	in := mustParse(t, gatewayWith(web+", {name: raw, port: 9100, protocol: TCP}"), routeTo("HTTPRoute shop/till", "rules: [{}]"))
	till := in.httpRoutes[0]
	other := gatewayv1.RouteParentStatus{ControllerName: "example.com/envoy", ParentRef: till.Spec.ParentRefs[0]}
	till.Status.Parents = []gatewayv1.RouteParentStatus{{ControllerName: ControllerName, ParentRef: gatewayv1.ParentReference{Name: "gone"}}, other}
	write := func(now int64) int {
		updates := translate(in, &resolver{}).statusUpdates(exposed(""), metav1.Unix(now, 0))
		for _, u := range updates {
			switch status := u.status.(type) {
			case gatewayv1.GatewayClassStatus:
				in.classes[0].Status = status
			case gatewayv1.GatewayStatus:
				in.gateways[0].Status = status
			case gatewayv1.RouteStatus:
				till.Status.RouteStatus = status
			}
		}
		return len(updates)
	}
	if first, second := write(1), write(2); first != 3 || second != 0 {
		t.Errorf("%d updates and then %d, want 3 and 0", first, second)
	}
	till.Generation++
	write(3)
	parents := till.Status.Parents
	if len(parents) != 2 || !reflect.DeepEqual(parents[0], other) {
		t.Fatalf("parents: %+v", parents)
	}
	if c := parents[1].Conditions[0]; c.ObservedGeneration != 4 || c.LastTransitionTime.Unix() != 1 {
		t.Errorf("after a new generation: %+v", c)
	}
	in.gateways = nil
	if write(4); !reflect.DeepEqual(till.Status.Parents, []gatewayv1.RouteParentStatus{other}) {
		t.Errorf("after the Gateway is deleted: %+v", till.Status.Parents)
	}
}

// Whatever a route holds, the proxy gets valid rules only.
func FuzzRoute(f *testing.F) {
	f.Add(`rules: [{matches: [{path: {type: RegularExpression, value: "\\Qa"}, headers: [{name: a, type: RegularExpression, value: "("}]}]}]`)
	f.Add(`rules: [{filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: a, value: "b\r\nc: d"}]}}], timeouts: {request: x}}]`)
	f.Add(`rules: [{matches: [{path: {value: "/%zz"}}], filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: x}}}]}]`)
	f.Fuzz(func(t *testing.T, spec string) {
		in, err := parse(gatewayWith(web), routeTo("HTTPRoute shop/till", spec))
		if err != nil {
			return
		}
		for _, r := range in.httpRoutes {
			r.Spec.Hostnames = nil // the CRD checks them
		}
		for _, r := range translate(in, &resolver{}).frontends()[0].Listeners[0].Hosts[0].Rules {
			if err := r.Validate(); err != nil {
				t.Errorf("%+v: %v", r, err)
			}
		}
	})
}
