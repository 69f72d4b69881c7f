package guest_test

import (
	"encoding/base64"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/guest"
)

func parse(t testing.TB, text string) (o wire.Manifest) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

func oslo() *guest.Map {
	m := &guest.Map{Site: "oslo", Hosts: map[string]string{"": "oslo.internal", "till.example": "oslo.example"}}
	m.Add([]string{"shop", "default", "ledger.shop"})
	return m
}

func TestAddressesInText(t *testing.T) {
	for text, want := range map[string]string{
		"http://ledger.shop.svc:8080":               "http://ledger.shop--oslo.svc:8080",
		"db-0.db.shop.svc.cluster.local":            "db-0.db.shop--oslo.svc.cluster.local",
		"postgres://u:p@ledger.shop:5432/db":        "postgres://u:p@ledger.shop--oslo:5432/db",
		"$(POD).ledger.shop, ${NAME}.shop.svc":      "$(POD).ledger.shop--oslo, ${NAME}.shop--oslo.svc",
		"https://www.shop/ ledger.shop.example.com": "",
		"kubernetes.default.svc":                    "",
		"kube-dns.kube-system.svc this.other.svc":   "",
		"shop svc.shop shop.svc":                    "",
	} {
		if want == "" {
			want = text
		}
		encode := func(s string) any { return base64.StdEncoding.EncodeToString([]byte(s)) }
		config := wire.Manifest{"kind": "ConfigMap", "data": map[string]any{"k": text}}
		secret := wire.Manifest{"kind": "Secret", "data": map[string]any{"k": encode(text)}}
		oslo().Object(config)
		oslo().Object(secret)
		if got := config["data"].(map[string]any)["k"]; got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
		if got := secret["data"].(map[string]any)["k"]; got != encode(want) {
			t.Errorf("%q is not renamed like that in a Secret", text)
		}
	}
}

func TestObjectsGoAndComeHome(t *testing.T) {
	for name, row := range map[string]struct{ home, away string }{
		"a namespace": {`{kind: Namespace, metadata: {name: shop}}`, `{kind: Namespace, metadata: {name: shop--oslo}}`},
		"a binding": {
			`{kind: ClusterRoleBinding, metadata: {name: b}, subjects: [{namespace: shop}, {namespace: kube-system}]}`,
			`{kind: ClusterRoleBinding, metadata: {name: b--oslo}, subjects: [{namespace: shop--oslo}, {namespace: kube-system}]}`,
		},
		"selectors of namespaces": {
			`{metadata: {name: p, namespace: shop}, a: {kubernetes.io/metadata.name: shop, app: shop}, b: [{key: kubernetes.io/metadata.name, values: [shop]}]}`,
			`{metadata: {name: p, namespace: shop--oslo}, a: {kubernetes.io/metadata.name: shop--oslo, app: shop}, b: [{key: kubernetes.io/metadata.name, values: [shop--oslo]}]}`,
		},
		"host names": {
			`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: i}, spec: {rules: [{}, {host: till.example}, {host: own.example}], tls: [{hosts: [till.example]}]}}`,
			`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: i}, spec: {rules: [{host: oslo.internal}, {host: oslo.example}, {host: own.example}], tls: [{hosts: [oslo.example]}]}}`,
		},
	} {
		o := parse(t, row.home)
		for range 2 { // a chart may look up what was renamed already
			if oslo().Object(o); !reflect.DeepEqual(o, parse(t, row.away)) {
				t.Errorf("%s becomes %v", name, o)
			}
		}
		if oslo().Home(o); !reflect.DeepEqual(o, parse(t, row.home)) {
			t.Errorf("%s comes home as %v", name, o)
		}
	}
}

func TestConflicts(t *testing.T) {
	const (
		ingress = `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: i}, spec: %}`
		service = `{apiVersion: v1, kind: Service, metadata: {name: s}, spec: %}`
		pods    = `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: d}, spec: {template: {spec: %}}}`
	)
	for _, row := range []struct{ kind, spec, want string }{
		{ingress, `{rules: [{}]}`, ""},
		{ingress, `{defaultBackend: {}}`, ""},
		{ingress, `{rules: [{host: till.example}]}`, ""},
		{ingress, `{rules: [{host: menu.example}]}`, "app a of oslo (Ingress/i) and app a of bergen (Ingress/i) both need the host name menu.example"},
		{service, `{ports: [{port: 80}]}`, ""},
		{service, `{type: LoadBalancer, ports: [{port: 9100, protocol: UDP}]}`, "port 9100/UDP"},
		{service, `{type: NodePort, ports: [{port: 80, nodePort: 30080}]}`, "port 30080/TCP"},
		{pods, `{containers: [{ports: [{containerPort: 80}]}]}`, ""},
		{pods, `{containers: [{ports: [{containerPort: 80, hostPort: 8080}]}]}`, "port 8080/TCP"},
		{pods, `{hostNetwork: true, containers: [{ports: [{containerPort: 631}]}]}`, "port 631/TCP"},
		{pods, `{volumes: [{hostPath: {path: /srv/till}}]}`, "the nodes' path /srv/till"},
		{`{kind: Namespace, metadata: {name: %}}`, strings.Repeat("n", 60), "is too long"},
	} {
		text := strings.Replace(row.kind, "%", row.spec, 1)
		arriving := parse(t, text)
		oslo().Object(arriving)
		got := strings.Join(guest.Conflicts(
			[]guest.App{{Site: "oslo", Name: "a", Objects: []wire.Manifest{arriving}}},
			[]guest.App{{Site: "bergen", Name: "a", Objects: []wire.Manifest{parse(t, text)}}}), "; ")
		if !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("%s: %q, want %q", row.spec, got, row.want)
		}
	}
}

func TestSuffixes(t *testing.T) {
	seen := map[string]bool{}
	for _, site := range []string{"a", "a.b", "ab", "a-b", "a--b", strings.Repeat("x", 63), strings.Repeat("x", 62)} {
		namespace := strings.Repeat("n", 37) + guest.Suffix(site)
		if problems := validation.IsDNS1123Label(namespace); len(problems) > 0 || seen[namespace] {
			t.Errorf("%s: %s: %v", site, namespace, problems)
		}
		seen[namespace] = true
	}
}

func FuzzObject(f *testing.F) {
	f.Add(`{"apiVersion":"networking.k8s.io/v1","kind":"Ingress","spec":{"defaultBackend":{},"rules":[1],"tls":[{}]},"x":".svc a.svc .shop"}`)
	f.Add(`{"kind":"Secret","metadata":7,"data":{"a":1,"b":"Lg=="}}`)
	f.Fuzz(func(_ *testing.T, text string) {
		var o wire.Manifest
		if wire.Unmarshal([]byte(text), &o) == nil && o != nil {
			m := oslo()
			m.Learn(o)
			m.Object(o)
			guest.Conflicts([]guest.App{{Objects: []wire.Manifest{o}}}, nil)
			m.Home(o)
		}
	})
}
