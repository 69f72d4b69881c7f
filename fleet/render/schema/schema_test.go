package schema_test

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/render/schema"
)

func kinds(t testing.TB, version string) *schema.Kinds {
	t.Helper()
	k, err := schema.Version(version)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestVersions(t *testing.T) {
	if all := schema.Versions(); !slices.Equal(all, []string{"1.34", "1.35", "1.36", "1.37"}) {
		t.Errorf("versions: %v", all)
	}
	for asked, want := range map[string]string{"": "v1.37.", "1.36": "v1.36.", "1.35": "v1.35.", "1.20": "v1.34.", "1.99": "v1.37."} {
		if got := kinds(t, asked).Version; !strings.HasPrefix(got, want) {
			t.Errorf("%q gives %s", asked, got)
		}
	}
	for name, namespaced := range map[string]bool{"apps/v1 Deployment": true, "v1 Namespace": false, "rbac.authorization.k8s.io/v1 ClusterRole": false, "v1 Pod": true, "autoscaling/v2 HorizontalPodAutoscaler": true} {
		apiVersion, kind, _ := strings.Cut(name, " ")
		if k := kinds(t, "").Lookup(apiVersion, kind); k == nil || k.Namespaced != namespaced {
			t.Errorf("%s: %+v", name, k)
		}
	}
}

// The hub takes the newest schema for its own Kubernetes when it decides whether a site would skip a minor version.
func TestTheNewestVersionIsTheLinkedOne(t *testing.T) {
	modules, err := os.ReadFile("../../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	all := schema.Versions()
	if newest := all[len(all)-1]; !strings.Contains(string(modules), "k8s.io/kubernetes v"+newest+".") {
		t.Errorf("go.mod does not have Kubernetes %s: add its release to gen/main.go and run go generate", newest)
	}
}

func object(t testing.TB, text string) map[string]any {
	t.Helper()
	var o map[string]any
	if err := yaml.Unmarshal([]byte(text), &o); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestCheck(t *testing.T) {
	const pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - name: a\n    image: x\n"
	for text, want := range map[string]string{
		pod: "",
		pod + "    resources: {limits: {cpu: 1, memory: 1.5Gi}}":                                        "",
		pod + "    resources: {limits: {cpu: true}}":                                                    "spec.containers[0].resources.limits.cpu: is true, must be a quantity",
		pod + "    livenessProbe: {httpGet: {port: http, path: /}}":                                     "",
		pod + "    livenessProbe: {httpGet: {port: [1], path: /}}":                                      "spec.containers[0].livenessProbe.httpGet.port: is a list, must be a whole number or text",
		pod + "    env: {A: b}":                                                                         "spec.containers[0].env: is a mapping, must be a list",
		pod + "    env: [{name: A, value: 1}]":                                                          "spec.containers[0].env[0].value: is 1, must be text",
		pod + "    env: [{name: A, value: b}, {name: B}, {name: A}]":                                    "spec.containers[0].env[2].name: item 0 of the list has the same name A",
		pod + "    ports: [{containerPort: 53, protocol: UDP}, {containerPort: 53}]":                    "",
		pod + "    ports: [{containerPort: 53, protocol: TCP}, {containerPort: 53}]":                    "spec.containers[0].ports[1].containerPort: item 0 of the list has the same containerPort 53, protocol TCP",
		pod + "    env: [{nmae: A}]":                                                                    "spec.containers[0].env[0].nmae: there is no such key",
		pod + "    env: [{value: A}]":                                                                   "spec.containers[0].env[0].name: is missing",
		pod + "    stdin: 'yes'":                                                                        `spec.containers[0].stdin: is "yes", must be true or false`,
		pod + "    imagePullPolicy: always":                                                             `spec.containers[0].imagePullPolicy: is "always", must be one of Always, IfNotPresent, Never`,
		pod + "  terminationGracePeriodSeconds: 99999999999999999999":                                   "spec.terminationGracePeriodSeconds: ",
		pod + "  securityContext: null":                                                                 "",
		"apiVersion: v1\nkind: Pod\nmetadata: {name: a, uid: x}":                                        "metadata.uid: belongs to the cluster that this was copied from",
		"apiVersion: v1\nkind: Pod\nmetadata: {generateName: a-}":                                       "metadata.name: is missing",
		"apiVersion: v1\nkind: Pod\nmetadata: [a]":                                                      "metadata: is a list, must be a mapping\nmetadata.name: is missing",
		"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {'a b': c, d: 1}":                  "data.d: is 1, must be text",
		"apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {name: 'system:a'}\nrules: []": "",
		"apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: a}\nspec: {rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}}]}": "",
	} {
		var got []string
		for _, p := range kinds(t, "").Check(object(t, text)) {
			if p.Try == "" {
				t.Errorf("%s: no remedy for %s", text, p.Text)
			}
			got = append(got, p.Key()+": "+p.Text)
		}
		wanted := strings.Split(want, "\n")
		if want == "" {
			wanted = nil
		}
		if !slices.EqualFunc(got, wanted, strings.HasPrefix) {
			t.Errorf("%s\ngot\n%s\nwant\n%s", text, strings.Join(got, "\n"), want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	f.Add([]byte(`{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"a"},"spec":{"replicas":1,"template":{"spec":{"containers":[{"image":null}]}}}}`))
	f.Add([]byte(`{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","spec":{"group":"x","names":{"kind":"K"},"versions":[{"name":"v1","schema":{"openAPIV3Schema":{"type":"object","properties":{"a":{"pattern":"("}}}}}]},"a":"b"}`))
	all := kinds(f, "")
	f.Fuzz(func(t *testing.T, data []byte) {
		var o map[string]any
		if json.Unmarshal(data, &o) != nil {
			return
		}
		k := all.With()
		_ = k.Add(o)
		if n := len(k.Check(o)); n > 60 {
			t.Errorf("%d problems", n)
		}
		o["apiVersion"], o["kind"] = "x/v1", "K"
		k.Check(o)
	})
}
