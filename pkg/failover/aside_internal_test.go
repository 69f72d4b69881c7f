package failover

import (
	"log/slog"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/failover/fitness"
	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
)

func TestAnInterruptedDeletionIsRepeated(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Name: "db-0", Namespace: "shop", UID: "db", DeletionTimestamp: new(metav1.Now()), DeletionGracePeriodSeconds: new(int64(0)),
	}}
	client, cached := fake.NewClientset(pod), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	err := cached.Add(pod)
	if err != nil {
		t.Fatal(err)
	}
	c := &Controller{cfg: Config{Client: client}, log: slog.New(slog.DiscardHandler), pods: corelisters.NewPodLister(cached)}
	err = c.evacuate(t.Context(), "n1", unfit.Mark{Order: fitness.Order{ID: "1", Pods: []string{"db"}}}, true)
	if err != nil {
		t.Fatal(err)
	}
	left, err := client.CoreV1().Pods("shop").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(left.Items) > 0 {
		t.Errorf("the pod is still there, or: %v", err)
	}
}

func TestRelapsesAreForgottenAfterAnHour(t *testing.T) {
	var history asideHistory
	now := time.Now()
	spell := func(after time.Duration) int {
		now = now.Add(after)
		history.note(now, &health{})
		h := &health{aside: true}
		history.note(now, h)
		return h.relapses
	}
	if got := [...]int{spell(0), spell(time.Minute), spell(time.Minute), spell(61 * time.Minute)}; got != [...]int{1, 2, 3, 1} {
		t.Errorf("the spells count as %v", got)
	}
}
