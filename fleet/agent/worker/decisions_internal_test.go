package worker

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/checktest"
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
	h, r, now := repairs{}, cluster.Ref{Kind: "ConfigMap", Namespace: "shop", Name: "till"}, time.Now()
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

// A release that is still being retried when the next one arrives must not use that one's permissions.
func TestOnlyARollbackBorrowsGuards(t *testing.T) {
	store, err := content.Open(t.TempDir())
	checktest.NoError(t, err)
	data, digest, err := wire.Bundle{App: "pos", Guards: wire.Guards{AllowDelete: []string{"StatefulSet"}}}.Encode()
	checktest.NoError(t, err)
	if _, err := store.Put(data); err != nil {
		t.Fatal(err)
	}
	wanted, run := wire.App{Name: "pos", Bundle: digest}, wire.App{Name: "pos", Bundle: wire.DigestOf([]byte("older"))}
	for name, row := range map[string]struct {
		trial   records.Trial
		borrows bool
	}{
		"rollback":                  {records.Trial{Good: &run, Bad: wanted.Key()}, true},
		"retry of an older release": {records.Trial{Trying: run.Key()}, false},
		"rollback from another one": {records.Trial{Good: &run, Bad: "another"}, false},
	} {
		if got := recreationGuards(store, []wire.App{wanted}, run, wire.Guards{}, &row.trial); (len(got.AllowDelete) > 0) != row.borrows {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestPlanOfPruning(t *testing.T) {
	cm := func(name string) cluster.Ref {
		return cluster.Ref{Version: "v1", Kind: "ConfigMap", Namespace: "a", Name: name}
	}
	pvc := cluster.Ref{Version: "v1", Kind: "PersistentVolumeClaim", Namespace: "a", Name: "data"}
	set := cluster.Ref{Group: "apps", Version: "v1", Kind: "StatefulSet", Namespace: "a", Name: "db"}
	crd := cluster.Ref{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition", Name: "x"}
	ns := cluster.Ref{Version: "v1", Kind: "Namespace", Name: "a"}
	old := cluster.Ref{Group: "batch", Version: "v1beta1", Kind: "CronJob", Namespace: "a", Name: "night"}
	newer := cluster.Ref{Group: "batch", Version: "v1", Kind: "CronJob", Namespace: "a", Name: "night"}
	all := []cluster.Ref{cm("1"), cm("2"), cm("3"), cm("4")}
	for _, row := range []struct {
		name         string
		old, now     []cluster.Ref
		guards       wire.Guards
		removed      bool
		delete, keep []cluster.Ref
		held         bool
	}{
		{name: "nothing left", old: all, now: all},
		{name: "one of four", old: all, now: all[:3], delete: all[3:]},
		{name: "three of four", old: all, now: all[:1], delete: all[1:], held: true},
		{name: "three of four, allowed", old: all, now: all[:1], guards: wire.Guards{MaxDeletePercent: 75}, delete: all[1:]},
		{name: "one of four, where less is allowed, is still one object", old: all, now: all[:3], guards: wire.Guards{MaxDeletePercent: 10}, delete: all[3:]},
		{name: "the only one", old: all[:1], delete: all[:1]},
		{name: "what holds data stays", old: []cluster.Ref{pvc, set, crd, ns, cm("1")}, delete: []cluster.Ref{cm("1")}, keep: []cluster.Ref{pvc, set, crd, ns}},
		{name: "a kind is allowed", old: []cluster.Ref{pvc, ns}, guards: wire.Guards{AllowDelete: []string{"PersistentVolumeClaim"}}, delete: []cluster.Ref{pvc}, keep: []cluster.Ref{ns}},
		{name: "an object is allowed", old: []cluster.Ref{pvc, set}, guards: wire.Guards{AllowDelete: []string{"StatefulSet/db"}}, delete: []cluster.Ref{set}, keep: []cluster.Ref{pvc}},
		{name: "the app goes", old: append(slices.Clone(all), pvc), removed: true, delete: all, keep: []cluster.Ref{pvc}},
		{name: "the app goes, its objects stay", old: all, removed: true, guards: wire.Guards{KeepOnRemoval: true}, keep: all},
		{name: "another version of the API is the same object", old: []cluster.Ref{old}, now: []cluster.Ref{newer}},
	} {
		p := plan(row.old, row.now, row.guards, row.removed)
		if !slices.Equal(p.delete, row.delete) || !slices.Equal(p.keep, row.keep) || (p.held != "") != row.held {
			t.Errorf("%s: %+v", row.name, p)
		}
	}
	if u := cluster.Union([]cluster.Ref{old, cm("1")}, []cluster.Ref{newer}); len(u) != 2 || u[0] != newer {
		t.Errorf("union: %v", u)
	}
}
