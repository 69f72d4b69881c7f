package agent_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/agent/incluster"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/adopt"
)

func adoptedNamespace(t *testing.T, api *siteAPI) string {
	t.Helper()
	ns, err := api.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "adopted-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return ns.Name
}

func TestStoreInSecrets(t *testing.T) {
	api, ctx := useAPI(t), t.Context()
	namespace := adoptedNamespace(t, api)
	store, err := incluster.NewStore(api.config, namespace)
	if err != nil {
		t.Fatal(err)
	}
	put := func(key string, value []byte, revision int64, want bool) int64 {
		t.Helper()
		ok, err := store.Put(ctx, key, value, revision)
		got, now, readErr := store.Get(ctx, key)
		if err = errors.Join(err, readErr); err != nil || ok != want || (ok && (got == nil || !bytes.Equal(got, value))) {
			t.Fatalf("put %s at revision %d: %v, %v; read %d bytes", key, revision, ok, err, len(got))
		}
		return now
	}
	secrets := func(want int) {
		t.Helper()
		if list, err := api.kube.CoreV1().Secrets(namespace).List(ctx, metav1.ListOptions{}); err != nil || len(list.Items) != want {
			t.Fatalf("%d Secrets, want %d: %v", len(list.Items), want, err)
		}
	}
	put("trial/till", []byte("1"), 7, false)
	first := put("trial/till", []byte("1"), 0, true)
	put("trial/till", []byte("2"), 0, false)
	long := put("trial/till", bytes.Repeat([]byte("0123456"), 2*wire.MaxSecrets/7), first, true)
	secrets(3)
	put("trial/till", []byte("3"), first, false)
	put("trial/till", bytes.Repeat([]byte("x"), wire.MaxSecrets), long, true)
	secrets(2)
	put("hold", nil, -1, true)
	if keys, err := store.List(ctx, "trial/"); err != nil || fmt.Sprint(keys) != "[trial/till]" {
		t.Errorf("%v: %v", keys, err)
	}
	if err := errors.Join(store.Delete(ctx, "trial/till"), store.Delete(ctx, "trial/till")); err != nil {
		t.Fatal(err)
	}
	if value, revision, err := store.Get(ctx, "trial/till"); value != nil || revision != 0 || err != nil {
		t.Errorf("a deleted key has %q at %d: %v", value, revision, err)
	}
	secrets(1)
}

func TestAdoptionPlan(t *testing.T) {
	const workload = `{apiVersion: apps/v1, kind: Deployment, metadata: {name: till}, spec: {replicas: 2, selector: {matchLabels: {app: till}},
  template: {metadata: {labels: {app: till}}, spec: {containers: [{name: main, image: "till:1", ports: [{containerPort: 80}],
    env: [{name: A, value: a}, {name: B, value: b}], envFrom: [{secretRef: {name: till}}]}]}}}}`
	const secret = `{apiVersion: v1, kind: Secret, metadata: {name: till}, stringData: {pin: the-pin}}`
	api := useAPI(t)
	cluster, err := adopt.Connect(api.config)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct{ name, manager, from, to, want string }{
		{"the same", "kubectl-create", "", "", "take over, take over"},
		{"a variable that a person added", "kubectl-create", ", {name: B, value: b}", "", "take over, restart"},
		{"a variable that Flux applied", "kustomize-controller", ", {name: B, value: b}", "", "take over, restart"},
		{"a variable that a controller added", "an-operator", ", {name: B, value: b}", "", "take over, take over"},
		{"a default written out", "helm", "name: main,", "name: main, imagePullPolicy: IfNotPresent,", "take over, take over"},
		{"more replicas", "helm", "replicas: 2", "replicas: 3", "take over, change"},
		{"replicas left to the default", "helm", "replicas: 2, ", "", "take over, restart"},
		{"another secret", "helm", "the-pin", "the-new-pin", "change, restart"},
		{"another selector", "helm", "app: till", "app: pos", "take over, fail"},
		{"another name", "helm", "metadata: {name: till}, spec", "metadata: {name: pos}, spec", "take over, create"},
	} {
		namespace, app := adoptedNamespace(t, api), hubapi.AdoptedApp{Name: "till"}
		for i, text := range []string{secret, workload} {
			var live, wanted unstructured.Unstructured
			err := errors.Join(yaml.Unmarshal([]byte(text), &live), yaml.Unmarshal([]byte(strings.NewReplacer(row.from, row.to).Replace(text)), &wanted))
			if err == nil {
				resource := []schema.GroupVersionResource{{Version: "v1", Resource: "secrets"}, {Group: "apps", Version: "v1", Resource: "deployments"}}[i]
				_, err = api.dynamic.Resource(resource).Namespace(namespace).Create(t.Context(), &live, metav1.CreateOptions{FieldManager: row.manager})
			}
			if err != nil {
				t.Fatal(err)
			}
			wanted.SetNamespace(namespace)
			app.Objects = append(app.Objects, wanted.Object)
		}
		steps, err := cluster.Plan(t.Context(), []hubapi.AdoptedApp{app})
		if err != nil {
			t.Fatalf("%s: %v", row.name, err)
		}
		notes := fmt.Sprint(steps[0].Notes, steps[1].Notes)
		if got := fmt.Sprintf("%s, %s", steps[0].Action, steps[1].Action); got != row.want || strings.Contains(notes, "the-") {
			t.Errorf("%s: %s, want %s; %s", row.name, got, row.want, notes)
		}
	}
}
