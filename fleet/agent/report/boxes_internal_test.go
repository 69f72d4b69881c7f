package report

import (
	"encoding/json"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func node(name string, ready corev1.ConditionStatus, since time.Time) *corev1.Node {
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"node-role.kubernetes.io/control-plane": "true"}},
		Status: corev1.NodeStatus{
			Allocatable: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("4"), corev1.ResourceMemory: resource.MustParse("8Gi")},
			Conditions:  []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready, LastTransitionTime: metav1.Time{Time: since}}},
		},
	}
}

// A box that dies is told at once; what boxes use is told in steps and seldom; a kubelet's heartbeat is not told at all.
func TestWhatIsToldOfBoxes(t *testing.T) {
	told := 0
	b := NewNodes(Config{Pace: pace.Intervals{Usage: 5 * time.Minute}}, func() { told++ })
	now := time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)
	since := now.Add(-time.Hour)
	send := func() []wire.Node {
		out := b.Unsent(false, now)
		b.Confirm(out, now)
		return out
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		b.set(node(name, corev1.ConditionTrue, since))
	}
	first := send()
	if len(first) != 3 || !first[0].Ready || first[0].Role != "server" || first[0].CPU != 4000 || first[0].Memory != 8<<30 || told != 3 {
		t.Fatalf("at first: %+v, told %d times", first, told)
	}
	if b.set(node("n2", corev1.ConditionTrue, since)); told != 3 || send() != nil {
		t.Error("a heartbeat is told")
	}
	use := func(name string, cpu, memory int64) {
		n := b.nodes[name]
		n.UsedCPU, n.UsedMemory = step(n.UsedCPU, cpu, n.CPU), step(n.UsedMemory, memory, n.Memory)
		b.nodes[name] = n
	}
	if use("n1", 390, 2<<30); len(send()) != 3 {
		t.Error("the first figures wait")
	}
	now = now.Add(time.Minute)
	if use("n1", 900, 4<<30); send() != nil {
		t.Error("figures are told a minute after others")
	}
	now = now.Add(10 * time.Minute)
	if got := send(); len(got) != 3 || (got[0].UsedCPU != 1000 && got[0].UsedCPU != 800) {
		t.Errorf("after ten minutes: %+v", got)
	}
	now = now.Add(10 * time.Minute)
	if use("n1", 950, 4<<30+100<<20); send() != nil {
		t.Error("a small change is told")
	}
	b.set(node("n3", corev1.ConditionUnknown, now))
	if got := send(); len(got) != 3 || got[2].Ready || !got[2].Since.Equal(now) {
		t.Errorf("a dead box: %+v", got)
	}
	b.gone(node("n3", corev1.ConditionUnknown, now))
	if got := send(); len(got) != 2 {
		t.Errorf("a box that is removed: %+v", got)
	}
	if got := b.Unsent(true, now); len(got) != 2 {
		t.Errorf("when the hub wants everything: %+v", got)
	}
	data, err := json.Marshal(wire.Report{Nodes: first, Time: now})
	if most := 400_000 / (24 * 6) / 4; err != nil || len(data) > most*2 { // a report each ten minutes takes less than a half of 0.4 MB a day
		t.Errorf("a report has %d bytes, %v", len(data), err)
	}
}

// While a site is upgraded its boxes run different versions.
func TestVersionOfABox(t *testing.T) {
	n := node("n1", corev1.ConditionTrue, time.Now())
	n.Annotations = map[string]string{versionAnnotation: "v0.5.0", "long": "text"}
	o, err := slim(n)
	slimmed, ok := o.(*corev1.Node)
	if err != nil || !ok || len(slimmed.Annotations) != 1 || NodeOf(slimmed).Atoll != "v0.5.0" {
		t.Errorf("of %+v the hub is told %+v, %v", o, NodeOf(slimmed), err)
	}
}

func TestMeasurePause(t *testing.T) {
	const period = 5 * time.Minute
	for _, row := range []struct {
		attempts int
		known    bool
		want     time.Duration
	}{{0, false, 30 * time.Second}, {1, false, 30 * time.Second}, {1, true, period}, {10, false, period}} {
		if got := measurePause(period, row.attempts, row.known); got != row.want {
			t.Errorf("%+v: got %s", row, got)
		}
	}
}
