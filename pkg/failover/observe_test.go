package failover

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestObserver(t *testing.T) {
	nodes := []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "a"}}}
	for _, row := range []struct {
		name     string
		seconds  []time.Duration
		versions []string
		want     time.Duration
	}{
		{"counts from the start", []time.Duration{0, 2, 4}, []string{"1", "1", "1"}, 4},
		{"a new version is a sign of life", []time.Duration{0, 2, 4, 6}, []string{"1", "1", "2", "2"}, 2},
		{"after a pause of this process it begins anew", []time.Duration{0, 2, 62}, []string{"1", "1", "1"}, 0},
		{"and goes on", []time.Duration{0, 2, 62, 64}, []string{"1", "1", "1", "1"}, 2},
	} {
		var o observer
		var got time.Duration
		began := time.Now()
		for i, at := range row.seconds {
			o.begin(began.Add(at*time.Second), nodes)
			got = o.leaseAge("a", row.versions[i])
		}
		if got != row.want*time.Second {
			t.Errorf("%s: %v, want %d s", row.name, got, row.want)
		}
	}
}

func TestRelapsesAreForgottenAfterAnHour(t *testing.T) {
	var o observer
	now, nodes := time.Now(), []*corev1.Node{{}}
	spell := func(after time.Duration, m marks) int {
		now = now.Add(after)
		o.begin(now, nodes)
		o.history(node{})
		return o.history(node{marks: m}).spells
	}
	aside, out := marks{aside: true}, marks{out: true}
	if got := [...]int{spell(0, aside), spell(time.Minute, out), spell(time.Minute, aside), spell(61*time.Minute, out)}; got != [...]int{1, 2, 3, 1} {
		t.Errorf("the spells count as %v", got)
	}
}
