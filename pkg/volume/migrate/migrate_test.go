package migrate_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	listers "k8s.io/client-go/listers/core/v1"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/claims"
	"github.com/atollhq/atoll/pkg/volume/migrate"
)

var must = checktest.NoError

// cluster is an API with Kubernetes' finalizers and binding, and with a crash before the nth request.
type cluster struct {
	t        *testing.T
	client   *fake.Clientset
	dirs     map[string]string // of the replicated volumes
	requests int
	crashAt  int
	eager    bool // a StatefulSet creates the claim again as soon as it is gone
	copyErr  error
	closed   string // the reason of a postponement
	turn     atomic.Bool
	between  func() // runs between the passes
}

func (c *cluster) Postponed(context.Context, bool) string { return c.closed }
func (c *cluster) Begin(context.Context) error            { c.turn.Store(true); return nil }
func (c *cluster) End(context.Context)                    { c.turn.Store(false) }
func (c *cluster) Closed(context.Context) bool            { return false }

func (c *cluster) running() bool {
	_, err := c.client.Tracker().Get(corev1.SchemeGroupVersion.WithResource("pods"), "shop", "db-0")
	return err == nil
}

func (c *cluster) Create(_ context.Context, spec api.Spec) (api.Volume, error) {
	if c.dirs[spec.ID] == "" {
		c.dirs[spec.ID] = c.t.TempDir()
	}
	return api.Volume{ID: spec.ID, SizeBytes: spec.SizeBytes}, nil
}

func (c *cluster) Delete(_ context.Context, id string) error {
	delete(c.dirs, id)
	return nil
}

func (c *cluster) WithMounted(_ context.Context, id string, use func(string) error) error {
	return use(c.dirs[id])
}

func newClaim() *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db", Labels: map[string]string{"app": "ledger"}},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new("local-path"),
			Resources:        corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")}},
		},
	}
}

func newCluster(t *testing.T) *cluster {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "sale"), []byte("4711"), 0o600))
	claim := newClaim()
	claim.UID, claim.Spec.VolumeName, claim.Status.Phase = "old", "local", corev1.ClaimBound
	claim.Annotations = map[string]string{claims.MigrateTo: api.ClassName}
	c := &cluster{t: t, dirs: map[string]string{}, client: fake.NewSimpleClientset(claim,
		&storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: api.ClassName}, Provisioner: api.DriverName},
		&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: "local", Annotations: map[string]string{"atoll.dev/node": "n1"}}, Spec: corev1.PersistentVolumeSpec{
			PersistentVolumeReclaimPolicy: "Delete", ClaimRef: &corev1.ObjectReference{Namespace: "shop", Name: "db", UID: "old"},
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: dir}},
		}},
		&corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db-0", OwnerReferences: []metav1.OwnerReference{{Controller: new(true)}}},
			Spec: corev1.PodSpec{NodeName: "n1", Volumes: []corev1.Volume{{
				VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "db"}},
			}}},
		})}
	c.client.PrependReactor("*", "*", func(a clienttesting.Action) (bool, runtime.Object, error) {
		c.controllers()
		if c.requests++; c.crashAt > 0 && c.requests >= c.crashAt {
			return true, nil, errors.New("crashed")
		}
		if claim := c.claim(); a.Matches("delete", "persistentvolumeclaims") && claim != nil {
			claim.DeletionTimestamp = new(metav1.Now())
			return true, nil, c.client.Tracker().Update(a.GetResource(), claim, "shop")
		}
		return false, nil, nil
	})
	return c
}

func (c *cluster) claim() *corev1.PersistentVolumeClaim {
	o, _ := c.client.Tracker().Get(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), "shop", "db")
	claim, _ := o.(*corev1.PersistentVolumeClaim)
	return claim
}

func (c *cluster) volumes() []corev1.PersistentVolume {
	list, err := c.client.Tracker().List(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), corev1.SchemeGroupVersion.WithKind("PersistentVolume"), "")
	must(c.t, err)
	return list.(*corev1.PersistentVolumeList).Items
}

// controllers does what Kubernetes does between two requests.
func (c *cluster) controllers() {
	tracker, kind, claim := c.client.Tracker(), corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), c.claim()
	if claim != nil && claim.DeletionTimestamp != nil && len(claim.Finalizers) == 0 {
		must(c.t, tracker.Delete(kind, "shop", "db"))
		if claim = nil; c.eager {
			claim = newClaim()
			must(c.t, tracker.Create(kind, claim, "shop"))
		}
	}
	if claim == nil || claim.Spec.VolumeName != "" {
		return
	}
	claim.UID, claim.Spec.VolumeName, claim.Status.Phase = "new", "an empty volume", corev1.ClaimBound
	for _, pv := range c.volumes() {
		if pv.Spec.ClaimRef.UID == "" {
			claim.Spec.VolumeName, pv.Spec.ClaimRef.UID = pv.Name, claim.UID
			must(c.t, tracker.Update(corev1.SchemeGroupVersion.WithResource("persistentvolumes"), &pv, ""))
		}
	}
	must(c.t, tracker.Update(kind, claim, "shop"))
}

// reconcile is one pass of a process that has just started.
func (c *cluster) reconcile() {
	cached, volumes := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	if claim := c.claim(); claim != nil {
		must(c.t, cached.Add(claim))
	}
	for _, pv := range c.volumes() {
		must(c.t, volumes.Add(&pv))
	}
	(&migrate.Migrator{
		LocateVolume: func(pv *corev1.PersistentVolume) string { return pv.Spec.Local.Path },
		Objects:      claims.Objects{Claims: listers.NewPersistentVolumeClaimLister(cached), Volumes: listers.NewPersistentVolumeLister(volumes)},
		Node:         "n1", Client: c.client, Events: &record.FakeRecorder{}, Site: c, Turns: c, Log: slog.New(slog.DiscardHandler),
		Copy: func(_ context.Context, from, to string, stop func() error) error {
			if c.between != nil {
				c.between()
			}
			if err := stop(); err != nil {
				return err
			}
			if synctest.Wait(); c.running() || c.claim().DeletionTimestamp == nil || !c.turn.Load() {
				c.t.Error("the last pass runs while a pod can write, or without the turn")
			}
			if c.copyErr != nil {
				return c.copyErr
			}
			data, err := os.ReadFile(filepath.Join(from, "sale"))
			return errors.Join(err, os.WriteFile(filepath.Join(to, "sale"), data, 0o600))
		},
	}).Reconcile(c.t.Context())
}

func (c *cluster) check() {
	claim, old := c.claim(), c.volumes()[0]
	if old.Name != "local" {
		old = c.volumes()[1]
	}
	if claim == nil || claim.DeletionTimestamp != nil || len(claim.Finalizers) > 0 || claim.Labels["app"] != "ledger" || old.Annotations[claims.MigrationPlan] != "" {
		c.t.Fatalf("the migration has not ended: %v, %v", claim, old.Annotations)
	}
	if c.copyErr != nil {
		if claim.Spec.VolumeName != "local" || len(c.dirs) != 0 || old.Spec.PersistentVolumeReclaimPolicy != "Delete" || !strings.Contains(old.Annotations[migrate.Failed], "bad sector") {
			c.t.Fatalf("not rolled back: the claim has %q, the old volume %v, the new ones are %v", claim.Spec.VolumeName, old.Annotations, c.dirs)
		}
		return
	}
	data, err := os.ReadFile(filepath.Join(c.dirs[claim.Spec.VolumeName], "sale"))
	if string(data) != "4711" || len(c.dirs) != 1 || claim.Annotations[migrate.MigratedFrom] != "local-path" || old.Spec.PersistentVolumeReclaimPolicy != "Retain" {
		c.t.Fatalf("the claim has %q with %q (%v) and %v; the old volume has %s", claim.Spec.VolumeName, data, err, claim.Annotations, old.Spec.PersistentVolumeReclaimPolicy)
	}
}

func TestACrashBeforeAnyRequestLosesNothing(t *testing.T) {
	for name, prepare := range map[string]func(*cluster){
		"plain":                      func(*cluster) {},
		"a StatefulSet is faster":    func(c *cluster) { c.eager = true },
		"the copy fails":             func(c *cluster) { c.copyErr = errors.New("bad sector") },
		"it fails and one is faster": func(c *cluster) { c.eager, c.copyErr = true, errors.New("bad sector") },
	} {
		t.Run(name, func(t *testing.T) {
			for crashAt, finished := 1, false; !finished && !t.Failed(); crashAt++ {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t)
					prepare(c)
					c.crashAt = crashAt
					c.reconcile()
					finished, c.crashAt = c.requests < crashAt, 0
					c.reconcile()
					c.check()
				})
			}
		})
	}
}

func TestTheAppRunsOnIfTheWindowClosesDuringTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.between = func() { c.closed = "the window is closed" }
		if c.reconcile(); !c.running() || c.turn.Load() {
			t.Fatal("the app is stopped, or the turn taken")
		}
		c.between, c.closed = nil, ""
		c.reconcile()
		if c.check(); c.turn.Load() {
			t.Error("the turn has not ended")
		}
	})
}

func TestAWithdrawnRequestLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.between = func() {
			claim := c.claim()
			claim.Annotations = nil
			must(t, c.client.Tracker().Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), claim, "shop"))
		}
		c.reconcile()
		if old := c.volumes()[0]; !c.running() || len(c.dirs) > 0 || len(old.Annotations) > 1 || old.Spec.PersistentVolumeReclaimPolicy != "Delete" {
			t.Errorf("the app runs: %t; the new volumes are %v, and the old one is %+v", c.running(), c.dirs, old)
		}
	})
}

func TestAQuotaFailsTheMigrationBeforeTheAppStops(t *testing.T) {
	c := newCluster(t)
	must(t, c.client.Tracker().Add(&corev1.ResourceQuota{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "team"},
		Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{"replicated.storageclass.storage.k8s.io/requests.storage": resource.MustParse("500Mi")}},
	}))
	c.reconcile()
	if cause := c.volumes()[0].Annotations[migrate.Failed]; !c.running() || !strings.Contains(cause, "ResourceQuota team") {
		t.Errorf("the app runs: %t; the failure is %q", c.running(), cause)
	}
}

func TestAFailureDoesNotTurnTheDefaultIntoAChoice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		claim := c.claim()
		claim.ManagedFields, c.copyErr = managing(`"f:resources":{}`), errors.New("bad sector")
		must(t, c.client.Tracker().Update(corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims"), claim, "shop"))
		c.reconcile()
		if c.check(); c.claim().Spec.StorageClassName != nil {
			t.Error("the claim was created again with a class")
		}
	})
}
