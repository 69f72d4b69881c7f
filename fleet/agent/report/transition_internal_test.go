package report

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAServerThatIsSetAsideIsATransition(t *testing.T) {
	b, began := NewNodes(Config{}, func() {}), time.Now()
	well := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", CreationTimestamp: metav1.NewTime(began.Add(-time.Hour))}}
	b.set(well)
	if b.update(well, well.DeepCopy()); !b.LastTransition().Before(began) {
		t.Error("an update without a change is a transition")
	}
	aside := well.DeepCopy()
	aside.Spec.Taints = []corev1.Taint{{Key: "atoll.dev/unfit", Effect: corev1.TaintEffectNoSchedule}}
	if b.update(well, aside); b.LastTransition().Before(began) {
		t.Error("a new taint is no transition")
	}
}
