package failover_test

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/pkg/failover"
)

func TestObserver(t *testing.T) {
	nodes := []*corev1.Node{{ObjectMeta: metav1.ObjectMeta{Name: "a"}}}
	at := func(seconds ...int) (out []time.Time) {
		began := time.Now()
		for _, x := range seconds {
			out = append(out, began.Add(time.Duration(x)*s))
		}
		return out
	}
	for _, row := range []struct {
		name     string
		rounds   []time.Time
		versions []string
		want     time.Duration
	}{
		{"counts from the start", at(0, 2, 4), []string{"1", "1", "1"}, 4 * s},
		{"a new version is a sign of life", at(0, 2, 4, 6), []string{"1", "1", "2", "2"}, 2 * s},
		{"after a pause of this process it begins anew", at(0, 2, 62), []string{"1", "1", "1"}, 0},
		{"and goes on", at(0, 2, 62, 64), []string{"1", "1", "1", "1"}, 2 * s},
	} {
		if got := failover.Observe(nodes, row.rounds, row.versions); got[0].Lease != row.want {
			t.Errorf("%s: %v, want %v", row.name, got[0].Lease, row.want)
		}
	}
}
