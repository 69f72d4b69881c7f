package stager

import (
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/staging"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

func nodeWith(name, arch string, taints ...corev1.Taint) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelArchStable: arch}},
		Spec:       corev1.NodeSpec{Taints: taints},
	}
}

func TestCouldRun(t *testing.T) {
	gpu := nodeWith("n1", "arm64", corev1.Taint{Key: "gpu", Effect: corev1.TaintEffectNoSchedule})
	tolerant := []corev1.Toleration{{Key: "gpu", Operator: corev1.TolerationOpExists}}
	for name, row := range map[string]struct {
		pod  *corev1.PodSpec
		want bool
	}{
		"no pod spec":          {nil, true},
		"an untolerated taint": {&corev1.PodSpec{}, false},
		"a tolerated taint":    {&corev1.PodSpec{Tolerations: tolerant}, true},
		"the node by name":     {&corev1.PodSpec{NodeName: "n1"}, true},
		"another architecture": {&corev1.PodSpec{Tolerations: tolerant, NodeSelector: map[string]string{corev1.LabelArchStable: "amd64"}}, false},
	} {
		if got := couldRun(row.pod, gpu); got != row.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestWhatHoldsUpASet(t *testing.T) {
	const name = "registry.test/till:1"
	set := staging.Set{App: "till", Bundle: "b", Images: []staging.Image{{Reference: name}}}
	now, silence := time.Now(), errors.New("connection refused")
	missing := report{states: peer.States{name: {Missing: true}}}
	for label, row := range map[string]struct {
		second         report
		fetch          fetch
		kubeletMayPull bool
		want           staging.Progress
	}{
		"a node that restarts":                   {second: report{err: silence, silentSince: now}},
		"a node of an older version":             {second: report{err: silence, silentSince: now.Add(-time.Minute)}, want: staging.Progress{Complete: true}},
		"one refusal":                            {second: missing, fetch: fetch{err: store.ErrRefused, refusals: 1}, want: staging.Progress{Problem: store.ErrRefused}},
		"many refusals":                          {second: missing, fetch: fetch{err: store.ErrRefused, refusals: 4}, want: staging.Progress{Problem: store.ErrRefused, Permanent: true}},
		"a refusal that the kubelet may not get": {second: missing, fetch: fetch{err: store.ErrRefused}, kubeletMayPull: true, want: staging.Progress{Complete: true}},
	} {
		nodes := []*corev1.Node{nodeWith("n1", "amd64"), nodeWith("n2", "arm64")}
		key := store.Key{Name: name, Arch: "arm64"}
		row.fetch.origin = makePlan([]staging.Set{set}, nodes, "n1").origins[key]
		got := view{
			nodes: nodes, fetches: map[store.Key]*fetch{key: &row.fetch},
			reports: map[string]report{"n1": {states: peer.States{name: {Ready: true}}}, "n2": row.second},
		}.progress(set, row.kubeletMayPull, now)
		if got.Complete != row.want.Complete || got.Permanent != row.want.Permanent || !errors.Is(got.Problem, row.want.Problem) {
			t.Errorf("%s: %+v, want %+v", label, got, row.want)
		}
	}
}
