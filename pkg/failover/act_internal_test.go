package failover

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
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
	mark := unfit.Mark{Cause: "its disk hangs", Order: fitness.Order{ID: "1", Pods: []string{"db"}}}
	node := &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{unfit.Taint(), unfit.VacatedTaint()}}}
	node.Annotations = map[string]string{unfit.Key: mark.Encode()}
	err = c.do(t.Context(), task{}, node)
	if err != nil {
		t.Fatal(err)
	}
	left, err := client.CoreV1().Pods("shop").List(t.Context(), metav1.ListOptions{})
	if err != nil || len(left.Items) > 0 {
		t.Errorf("the pod is still there, or: %v", err)
	}
}

func TestAPodThatLingersOnASickServerIsGivenUp(t *testing.T) {
	m := marks{aside: true, mark: unfit.Mark{Order: fitness.Order{ID: "1"}, Leaving: []string{"redis", "archive"}}}
	claim := []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{}}}}
	for _, row := range []struct {
		uid      types.UID
		volumes  []corev1.Volume
		orderAge time.Duration
		want     bool
	}{{"redis", nil, leaveWithin - 1, false}, {"redis", nil, leaveWithin, true}, {"archive", claim, time.Hour, false}, {"daemon", nil, time.Hour, false}} {
		pod := &corev1.Pod{Spec: corev1.PodSpec{Volumes: row.volumes}, ObjectMeta: metav1.ObjectMeta{
			UID: row.uid, DeletionTimestamp: new(metav1.Now()), DeletionGracePeriodSeconds: new(int64(30)),
		}}
		tasks, _ := decide(site{leading: true, quorum: true}, []node{{marks: m, history: history{orderAge: row.orderAge}}})
		if remove, atOnce := m.removes(pod, tasks[0]); (remove && atOnce) != row.want {
			t.Errorf("%s after %s: removed %t, at once %t", row.uid, row.orderAge, remove, atOnce)
		}
	}
}

func TestAWriteThatHangsDelaysTheNextGroupOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, timedOut := time.Now(), errors.New("the webhook does not answer")
		var starts [3]time.Duration
		write := func(i int, takes time.Duration, err error) []func() error {
			return []func() error{func() error {
				starts[i] = time.Since(began)
				time.Sleep(takes)
				return err
			}}
		}
		err := inTurn(write(0, 50*time.Millisecond, nil), nil, write(1, writeTimeout, timedOut), write(2, time.Millisecond, nil))
		if starts != [...]time.Duration{0, 50 * time.Millisecond, 350 * time.Millisecond} || !errors.Is(err, timedOut) {
			t.Errorf("the groups have started after %v, with the result %v", starts, err)
		}
	})
}
