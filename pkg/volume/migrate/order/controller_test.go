package order_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
	"github.com/atollhq/atoll/pkg/volume/migrate/order"
)

// site has the local claims a and b, a ready pod for a, and an order.
type site struct {
	order.Controller
	t      *testing.T
	orders dynamic.ResourceInterface
	closed string
}

func newSite(t *testing.T) *site {
	client := fake.NewSimpleClientset(&corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db-0"},
		Spec:       corev1.PodSpec{Volumes: []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "a"}}}}},
	})
	orders := dynamicfake.NewSimpleDynamicClient(runtime.NewScheme(), &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "atoll.dev/v1", "kind": "VolumeMigration", "metadata": map[string]any{"name": "atoll", "generation": int64(1)},
	}})
	s := &site{t: t, orders: orders.Resource(schema.GroupVersionResource{Group: "atoll.dev", Version: "v1", Resource: "volumemigrations"})}
	s.Controller = order.Controller{
		Orders: orders, Client: client, Gate: func(context.Context, map[string]string) string { return s.closed },
		Local: func(_ context.Context, all []corev1.PersistentVolumeClaim) ([]corev1.PersistentVolumeClaim, error) {
			return slices.DeleteFunc(all, func(c corev1.PersistentVolumeClaim) bool { return c.Spec.VolumeName != c.Name }), nil
		},
	}
	for _, name := range []string{"a", "b"} {
		s.addClaim(name)
	}
	s.setReady(corev1.ConditionTrue)
	return s
}

func (s *site) addClaim(name string) {
	core, ctx := s.Client.CoreV1(), s.t.Context()
	checktest.Must(core.PersistentVolumes().Create(ctx, &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{}))
	claim := &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: name}}
	checktest.Must(core.PersistentVolumeClaims("shop").Create(ctx, claim, metav1.CreateOptions{}))
}

func (s *site) setReady(ready corev1.ConditionStatus) {
	pods := s.Client.CoreV1().Pods("shop")
	pod := checktest.Must(pods.Get(s.t.Context(), "db-0", metav1.GetOptions{}))
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
	checktest.Must(pods.Update(s.t.Context(), pod, metav1.UpdateOptions{}))
}

// end leaves what a migration leaves: an annotation on the old volume, and a new claim of some age.
func (s *site) end(name, annotation, volume string, age time.Duration) {
	core, ctx := s.Client.CoreV1(), s.t.Context()
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{annotation: "no room"}}}
	checktest.Must(core.PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}))
	checktest.Must(core.PersistentVolumeClaims("shop").Update(ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.NewTime(time.Now().Add(-age))}, Spec: corev1.PersistentVolumeClaimSpec{VolumeName: volume},
	}, metav1.UpdateOptions{}))
}

// want checks the true condition, and the claims that are requested.
func (s *site) want(condition, requested string) {
	s.t.Helper()
	for range 3 {
		checktest.Must(s.Reconcile(s.t.Context()))
	}
	var got, names string
	if live, err := s.orders.Get(s.t.Context(), "atoll", metav1.GetOptions{}); err == nil {
		conditions, _, _ := unstructured.NestedSlice(live.Object, "status", "conditions")
		for _, c := range conditions {
			if c := c.(map[string]any); c["status"] == "True" {
				got += c["type"].(string) + " " + c["reason"].(string) + ": " + c["message"].(string)
			}
		}
	}
	for _, c := range checktest.Must(s.Client.CoreV1().PersistentVolumeClaims("").List(s.t.Context(), metav1.ListOptions{})).Items {
		if c.Annotations[claims.MigrateTo] != "" {
			names += c.Name
		}
	}
	if !strings.HasPrefix(got, condition) || names != requested {
		s.t.Fatalf("%q with requests for %q, want %q with %q", got, names, condition, requested)
	}
}

func TestClaimsMoveOneAtATimeAndOnce(t *testing.T) {
	s := newSite(t)
	s.closed = "the window opens at 02:00"
	s.want("Reconciling Postponed: claim shop/a waits: the window", "")
	s.closed = ""
	s.want("Reconciling Migrating", "a")
	s.setReady(corev1.ConditionFalse)
	s.end("a", migrate.MigratedTo, "new", 0)
	s.want("Reconciling Migrating: claim shop/a has moved", "")
	s.end("a", migrate.MigratedTo, "new", time.Hour)
	s.want("Stalled Failed: claim shop/a has moved, and pod db-0 is not ready", "")
	s.setReady(corev1.ConditionTrue)
	s.want("Reconciling Migrating", "b")
	s.end("b", migrate.MigratedTo, "new", 0)
	s.want("Ready", "")
	s.addClaim("c")
	s.want("Ready", "")
}

func TestOnlyANewOrderRepeatsAFailure(t *testing.T) {
	s := newSite(t)
	s.want("Reconciling", "a")
	s.end("a", migrate.Failed, "a", 0)
	s.want("Stalled Failed: claim shop/a keeps its local volume: no room", "")
	live := checktest.Must(s.orders.Get(t.Context(), "atoll", metav1.GetOptions{}))
	live.SetGeneration(2)
	checktest.Must(s.orders.Update(t.Context(), live, metav1.UpdateOptions{}))
	s.want("Reconciling", "a")
	checktest.NoError(t, s.orders.Delete(t.Context(), "atoll", metav1.DeleteOptions{}))
	s.want("", "")
}

func TestASiteWithoutTheClassFailsNoRollout(t *testing.T) {
	s := newSite(t)
	s.Local = nil
	s.want("Ready Migrated: the site has no class automatic", "")
}
