package apply

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/internal/checktest"
)

func parse(t *testing.T, text string) *unstructured.Unstructured {
	t.Helper()
	data, err := yaml.YAMLToJSON([]byte(text))
	checktest.NoError(t, err)
	var tree any
	checktest.NoError(t, wire.Unmarshal(data, &tree))
	return &unstructured.Unstructured{Object: cluster.PlainNumbers(tree).(map[string]any)}
}

func TestConfigsOf(t *testing.T) {
	o := parse(t, `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a, namespace: shop}, spec: {template: {spec: {
  imagePullSecrets: [{name: registry}],
  initContainers: [{name: a, envFrom: [{configMapRef: {name: a}}, {secretRef: {name: a}}]}],
  containers: [{name: b, env: [{name: A, valueFrom: {configMapKeyRef: {name: b, key: k}}}, {name: B, valueFrom: {secretKeyRef: {name: b, key: k}}}, {name: C, value: c}]}],
  volumes: [{name: a, configMap: {name: a}}, {name: c, secret: {secretName: c}}, {name: d, projected: {sources: [{configMap: {name: d}}, {secret: {name: d}}]}}]}}}}`)
	const want = "[ConfigMap/shop/a Secret/shop/a ConfigMap/shop/b Secret/shop/b Secret/shop/c ConfigMap/shop/d Secret/shop/d]"
	if got := fmt.Sprint(ConfigsOf(o)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestInjectedCAsAreLeftAlone(t *testing.T) {
	for _, row := range []struct {
		kind, spec, fields string
		path               []string
	}{
		{"apiVersion: apiregistration.k8s.io/v1, kind: APIService", "{caBundle: Cg==}", `{"f:caBundle": {}}`, []string{"spec", "caBundle"}},
		{"apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition", "{conversion: {webhook: {clientConfig: {caBundle: Cg==}}}}",
			`{"f:conversion": {"f:webhook": {"f:clientConfig": {"f:caBundle": {}}}}}`, []string{"spec", "conversion", "webhook", "clientConfig", "caBundle"}},
	} {
		for manager, applies := range map[string]bool{"cainjector": false, "kubectl-edit": true, takeover.FieldManager: true} {
			wanted := parse(t, fmt.Sprintf("{%s, metadata: {name: a}, spec: %s}", row.kind, row.spec))
			live := parse(t, fmt.Sprintf(`{%s, metadata: {name: a, managedFields: [{manager: %s, operation: Update, fieldsV1: {"f:spec": %s}}]}}`, row.kind, manager, row.fields))
			_, err := yield(t.Context(), &cluster.Cluster{}, wanted, live, Policy{})
			if _, found, _ := unstructured.NestedString(wanted.Object, row.path...); err != nil || found != applies {
				t.Errorf("%s, set by %s: the placeholder is applied: %v, %v", row.kind, manager, found, err)
			}
		}
	}
}

func TestEachReleaseHasItsOwnWait(t *testing.T) {
	var b Blockage
	blocked, start := fmt.Errorf("apply: %w", &blockedError{"a finalizer"}), time.Now()
	for i, row := range []struct {
		err     error
		key     string
		minutes time.Duration
		want    bool
	}{
		{blocked, "a", 0, true}, {errors.New("invalid"), "a", 1, false}, {blocked, "a", 6, false},
		{blocked, "b", 7, true}, {nil, "b", 8, false}, {blocked, "b", 20, true},
	} {
		if got := b.Tolerates(row.err, row.key, 5*time.Minute, start.Add(row.minutes*time.Minute)); got != row.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
