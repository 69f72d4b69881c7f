package agent

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestStuckPods(t *testing.T) {
	now := time.Now()
	for _, row := range []struct {
		name   string
		pods   []string // by ordinal: the revision and the state; "old" is the current revision, "new" the wanted one
		change func(*appsv1.StatefulSet)
		want   []string
	}{
		{name: "rollback of a pod that never became ready", pods: []string{"new ready", "bad unready"}, want: []string{"db-1"}},
		{name: "the bad pod keeps its peers unready", pods: []string{"new unready", "bad blip"}, want: []string{"db-1"}},
		{name: "a fix for a bad first version", pods: []string{"old unready", "old unready"}, want: []string{"db-0", "db-1"}},
		{name: "an ordinary update", pods: []string{"old ready", "new unready"}},
		{name: "a bad update does not spread", pods: []string{"old unready", "new unready"}},
		{name: "a moment of unreadiness", pods: []string{"old blip", "new ready"}},
		{name: "a ready pod is the controller's to replace", pods: []string{"bad ready"}},
		{name: "a pod of another owner", pods: []string{"bad unready"}, change: func(s *appsv1.StatefulSet) { s.UID = "other" }},
		{name: "a status from before the change", pods: []string{"bad unready"}, change: func(s *appsv1.StatefulSet) { s.Generation++ }},
		{name: "OnDelete", pods: []string{"bad unready"}, change: func(s *appsv1.StatefulSet) { s.Spec.UpdateStrategy.Type = appsv1.OnDeleteStatefulSetStrategyType }},
		{name: "below the partition", pods: []string{"old unready", "old unready"}, want: []string{"db-1"}, change: func(s *appsv1.StatefulSet) {
			s.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateStatefulSetStrategy{Partition: ptr.To[int32](1)}
		}},
	} {
		set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Name: "db", UID: "uid"}, Status: appsv1.StatefulSetStatus{CurrentRevision: "old", UpdateRevision: "new"}}
		var pods []corev1.Pod
		for i, text := range row.pods {
			revision, state, _ := strings.Cut(text, " ")
			condition := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(now.Add(-time.Hour))}
			switch state {
			case "ready":
				condition.Status = corev1.ConditionTrue
			case "blip":
				condition.LastTransitionTime = metav1.NewTime(now)
			}
			pods = append(pods, corev1.Pod{Status: corev1.PodStatus{Conditions: []corev1.PodCondition{condition}}, ObjectMeta: metav1.ObjectMeta{
				Name: fmt.Sprint("db-", i), Labels: map[string]string{appsv1.StatefulSetRevisionLabel: revision},
				OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("StatefulSet"))},
			}})
		}
		if row.change != nil {
			row.change(set)
		}
		var got []string
		for _, p := range stuckPods(set, pods, now.Add(-10*time.Second)) {
			got = append(got, p.Name)
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: %v, want %v", row.name, got, row.want)
		}
	}
}

func TestRepairsBackOff(t *testing.T) {
	h, r, now := repairs{}, ref{Kind: "ConfigMap", Namespace: "shop", Name: "till"}, time.Now()
	for i, seconds := range []time.Duration{0, 0, 0, 0, 0, 5, 10, 20, 40, 80, 160, 300, 300} {
		h.expire(5*time.Second, now)
		pause := h.pause(r, 5*time.Second, now)
		if pause != seconds*time.Second || (h.report() != "") != (pause > 0) {
			t.Fatalf("before repair %d: pause %s, report %q", i+1, pause, h.report())
		}
		now = now.Add(pause)
		h.note(r, "operator", now)
	}
	if h.expire(5*time.Second, now.Add(11*time.Minute)); h.report() != "" {
		t.Errorf("after the fight has ended: %s", h.report())
	}
}

func TestEachReleaseHasItsOwnWait(t *testing.T) {
	var b blockage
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
		if got := b.tolerates(row.err, row.key, 5*time.Minute, start.Add(row.minutes*time.Minute)); got != row.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}

func TestConfigsOf(t *testing.T) {
	o := parse(t, `{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: a, namespace: shop}, spec: {template: {spec: {
  imagePullSecrets: [{name: registry}],
  initContainers: [{name: a, envFrom: [{configMapRef: {name: a}}, {secretRef: {name: a}}]}],
  containers: [{name: b, env: [{name: A, valueFrom: {configMapKeyRef: {name: b, key: k}}}, {name: B, valueFrom: {secretKeyRef: {name: b, key: k}}}, {name: C, value: c}]}],
  volumes: [{name: a, configMap: {name: a}}, {name: c, secret: {secretName: c}}, {name: d, projected: {sources: [{configMap: {name: d}}, {secret: {name: d}}]}}]}}}}`)
	const want = "[ConfigMap/shop/a Secret/shop/a ConfigMap/shop/b Secret/shop/b Secret/shop/c ConfigMap/shop/d Secret/shop/d]"
	if got := fmt.Sprint(configsOf(o)); got != want {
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
		for manager, applies := range map[string]bool{"cainjector": false, "kubectl-edit": true, fieldManager: true} {
			wanted := parse(t, fmt.Sprintf("{%s, metadata: {name: a}, spec: %s}", row.kind, row.spec))
			live := parse(t, fmt.Sprintf(`{%s, metadata: {name: a, managedFields: [{manager: %s, operation: Update, fieldsV1: {"f:spec": %s}}]}}`, row.kind, manager, row.fields))
			_, err := (&cluster{}).yield(t.Context(), wanted, live, policy{})
			if _, found, _ := unstructured.NestedString(wanted.Object, row.path...); err != nil || found != applies {
				t.Errorf("%s, set by %s: the placeholder is applied: %v, %v", row.kind, manager, found, err)
			}
		}
	}
}

// A release that is still being retried when the next one arrives must not use that one's permissions.
func TestOnlyARollbackBorrowsGuards(t *testing.T) {
	s := openServer(t, newMemoryKV(), t.TempDir())
	data, digest, err := wire.Bundle{App: "pos", Guards: wire.Guards{AllowDelete: []string{"StatefulSet"}}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.store.Put(data); err != nil {
		t.Fatal(err)
	}
	wanted, run := wire.App{Name: "pos", Bundle: digest}, wire.App{Name: "pos", Bundle: wire.DigestOf([]byte("older"))}
	for name, row := range map[string]struct {
		trial   trial
		borrows bool
	}{
		"rollback":                  {trial{Good: &run, Bad: wantKey(wanted)}, true},
		"retry of an older release": {trial{Trying: wantKey(run)}, false},
		"rollback from another one": {trial{Good: &run, Bad: "another"}, false},
	} {
		if got := recreationGuards(s.store, []wire.App{wanted}, run, wire.Guards{}, &row.trial); (len(got.AllowDelete) > 0) != row.borrows {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
