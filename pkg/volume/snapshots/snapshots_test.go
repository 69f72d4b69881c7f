package snapshots

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/contract/volume/crd"
)

// These tests cover the refusals and guards. Upstream's storage suite (scripts/conformance-storage) and
// TestVolumeSnapshots in tests/site run the controller on real nodes.

var must = checktest.NoError

type volumes map[string]api.Volume

func (v volumes) Get(_ context.Context, id string) (api.Volume, error) {
	if volume, ok := v[id]; ok {
		return volume, nil
	}
	return api.Volume{}, api.ErrNotFound
}

func (v volumes) Create(_ context.Context, spec api.Spec) (api.Volume, error) {
	v[spec.ID] = api.Volume{ID: spec.ID, Snapshot: spec.Snapshot, Source: spec.Source, State: api.Filling, SizeBytes: 1 << 30}
	return v[spec.ID], nil
}

func (v volumes) Delete(_ context.Context, id string) error {
	delete(v, id)
	return nil
}

type fixture struct {
	*Controller
	t       *testing.T
	site    volumes
	claims  cache.Indexer
	foreign bool
}

// newFixture has, in the namespace "shop", the replicated claim "ledger", the local "cache" and the unbound "new".
func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, site: volumes{"pvc-1": {ID: "pvc-1"}}, claims: cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)}
	pvs := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	for name, csi := range map[string]*corev1.CSIPersistentVolumeSource{"ledger": {Driver: api.DriverName, VolumeHandle: "pvc-1"}, "cache": nil} {
		f.addClaim(name, corev1.PersistentVolumeClaimSpec{VolumeName: name})
		must(t, pvs.Add(&corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PersistentVolumeSpec{
			ClaimRef: &corev1.ObjectReference{UID: types.UID(name)}, PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: csi},
		}}))
	}
	f.addClaim("new", corev1.PersistentVolumeClaimSpec{})
	lists := map[schema.GroupVersionResource]string{}
	for _, plural := range crd.Plurals() {
		lists[resourceOf(plural)] = plural + "List"
	}
	f.Controller = &Controller{
		Client: fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists), Site: f.site, Log: slog.New(slog.DiscardHandler),
		Claims: listers.NewPersistentVolumeClaimLister(f.claims), Volumes: listers.NewPersistentVolumeLister(pvs),
	}
	foreign, err := f.install(t.Context())
	if must(t, err); foreign {
		t.Fatal("atoll takes its own CRDs for somebody else's")
	}
	return f
}

func objectMeta(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, UID: types.UID(name), ResourceVersion: "1"}
}

func (f *fixture) addClaim(name string, spec corev1.PersistentVolumeClaimSpec) {
	must(f.t, f.claims.Add(&corev1.PersistentVolumeClaim{ObjectMeta: objectMeta("shop", name), Spec: spec}))
}

func (f *fixture) addSnapshot(namespace, name string, spec snapshotv1.VolumeSnapshotSpec) {
	_, err := f.snapshots(namespace).create(f.t.Context(),
		&snapshotv1.VolumeSnapshot{TypeMeta: typeOf("VolumeSnapshot"), ObjectMeta: objectMeta(namespace, name), Spec: spec})
	must(f.t, err)
}

func ofClaim(name string) snapshotv1.VolumeSnapshotSpec {
	return snapshotv1.VolumeSnapshotSpec{Source: snapshotv1.VolumeSnapshotSource{PersistentVolumeClaimName: &name}}
}

func ofContent(name string) snapshotv1.VolumeSnapshotSpec {
	return snapshotv1.VolumeSnapshotSpec{Source: snapshotv1.VolumeSnapshotSource{VolumeSnapshotContentName: &name}}
}

func (f *fixture) reconcile() {
	ctx := f.t.Context()
	for range 3 {
		snapshots, snapshotsErr := f.snapshots("").list(ctx)
		contents, contentsErr := f.contents().list(ctx)
		must(f.t, errors.Join(snapshotsErr, contentsErr))
		for _, content := range contents { // the fake assigns no resource versions
			if content.ResourceVersion == "" {
				f.patch(f.contents().client, content.Name, `{"metadata": {"resourceVersion": "1"}}`)
			}
		}
		(&pass{Controller: f.Controller, foreign: f.foreign}).run(ctx, snapshots, contents)
	}
}

func (f *fixture) patch(client dynamic.ResourceInterface, name, patch string) {
	_, err := client.Patch(f.t.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	must(f.t, err)
}

const deleted = `{"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}`

// want reconciles, and checks that the snapshot is "ready", "waiting", "untouched" or has an error with this text.
func (f *fixture) want(namespace, name, want string) *snapshotv1.VolumeSnapshot {
	f.t.Helper()
	f.reconcile()
	snapshot, err := f.snapshots(namespace).get(f.t.Context(), name)
	must(f.t, err)
	got := "waiting"
	switch status := snapshot.Status; {
	case status == nil:
		got = "untouched"
	case *status.ReadyToUse:
		got = "ready"
	case status.Error != nil:
		got = *status.Error.Message
	}
	if !strings.Contains(got, want) {
		f.t.Fatalf("the snapshot %s is %q, want %q", name, got, want)
	}
	return snapshot
}

func (f *fixture) resolve(namespace, name string) (*api.Source, int64, error) {
	return f.Resolve(f.t.Context(), api.Claim{
		Namespace: namespace, DataSource: &api.Reference{APIGroup: snapshotv1.GroupName, Kind: "VolumeSnapshot", Name: name},
	})
}

// ready takes the snapshot "a" and returns the ID of its volume.
func (f *fixture) ready() string {
	f.addSnapshot("shop", "a", ofClaim("ledger"))
	if f.want("shop", "a", "waiting").Status.CreationTime != nil {
		f.t.Error("the snapshot has a time before its content is fixed")
	}
	if _, _, err := f.resolve("shop", "a"); err == nil {
		f.t.Error("a half-made snapshot can be restored")
	}
	content, err := f.contents().get(f.t.Context(), "snapcontent-a")
	must(f.t, err)
	volume := f.site[handleOf(content)]
	volume.State = api.Healthy
	f.site[volume.ID] = volume
	f.want("shop", "a", "ready")
	if source, size, err := f.resolve("shop", "a"); err != nil || source.Volume != volume.ID || size != 1<<30 || volume.Source.Volume != "pvc-1" {
		f.t.Fatalf("the snapshot of %v resolves to %v, %d: %v", volume.Source, source, size, err)
	}
	return volume.ID
}

func TestRefusals(t *testing.T) {
	unknownClass := ofClaim("ledger")
	unknownClass.VolumeSnapshotClassName = new("gold")
	for _, row := range []struct {
		spec                snapshotv1.VolumeSnapshotSpec
		alone, withUpstream string
	}{
		{ofClaim("absent"), "does not exist", "untouched"},
		{ofClaim("new"), "not bound", "untouched"},
		{ofClaim("cache"), "atoll volume migrate shop/cache", "untouched"},
		{ofContent("absent"), "does not exist", "untouched"},
		{unknownClass, `no VolumeSnapshotClass "gold"`, `no VolumeSnapshotClass "gold"`},
	} {
		for foreign, want := range map[bool]string{false: row.alone, true: row.withUpstream} {
			f := newFixture(t)
			f.foreign = foreign
			f.addSnapshot("shop", "a", row.spec)
			if snapshot := f.want("shop", "a", want); len(snapshot.Finalizers) > 0 || len(f.site) != 1 {
				t.Errorf("%s: the refused snapshot has finalizers %v, and the site %d volumes", want, snapshot.Finalizers, len(f.site))
			}
		}
	}
}

func TestAnotherNamespaceCannotUseOrDeleteAContent(t *testing.T) {
	f := newFixture(t)
	f.ready()
	f.addSnapshot("other", "b", ofContent("snapcontent-a"))
	f.want("other", "b", "belongs to another snapshot")
	if source, _, err := f.resolve("other", "b"); err == nil {
		t.Errorf("it resolves to %v", source)
	}
	f.patch(f.snapshots("other").client, "b", `{"metadata": {"finalizers": ["`+snapshotFinalizer+`"]}}`)
	f.patch(f.snapshots("other").client, "b", deleted)
	f.want("shop", "a", "ready")
}

func TestALostSnapshotIsNotTakenAgain(t *testing.T) {
	f := newFixture(t)
	delete(f.site, f.ready())
	f.want("shop", "a", "has no snapshot with the handle")
	must(t, f.contents().client.Delete(t.Context(), "snapcontent-a", metav1.DeleteOptions{}))
	if f.want("shop", "a", "does not exist"); len(f.site) != 1 {
		t.Errorf("the site has the volumes %v", f.site)
	}
}

func TestAContentCannotNameALiveVolume(t *testing.T) {
	f := newFixture(t)
	_, err := f.contents().create(t.Context(), &snapshotv1.VolumeSnapshotContent{
		TypeMeta: typeOf("VolumeSnapshotContent"), ObjectMeta: objectMeta("", "c"),
		Spec: snapshotv1.VolumeSnapshotContentSpec{
			VolumeSnapshotRef: corev1.ObjectReference{Namespace: "shop", Name: "a"}, Driver: api.DriverName,
			DeletionPolicy: snapshotv1.VolumeSnapshotContentDelete, Source: snapshotv1.VolumeSnapshotContentSource{SnapshotHandle: new("pvc-1")},
		},
	})
	must(t, err)
	f.addSnapshot("shop", "a", ofContent("c"))
	f.want("shop", "a", "has no snapshot with the handle")
	must(t, f.snapshots("shop").client.Delete(t.Context(), "a", metav1.DeleteOptions{}))
	f.patch(f.contents().client, "c", deleted)
	f.reconcile()
	if content, err := f.contents().get(t.Context(), "c"); err != nil || len(content.Finalizers) > 0 || len(f.site) != 1 {
		t.Errorf("the content stays, or the volume is gone: %v", err)
	}
}

func TestDeletionWaitsForARestore(t *testing.T) {
	f := newFixture(t)
	id := f.ready()
	f.addClaim("restored", corev1.PersistentVolumeClaimSpec{
		DataSource: &corev1.TypedLocalObjectReference{APIGroup: new(snapshotv1.GroupName), Kind: "VolumeSnapshot", Name: "a"},
	})
	f.patch(f.contents().client, "snapcontent-a", deleted)
	f.want("shop", "a", "ready")
	f.patch(f.snapshots("shop").client, "a", deleted)
	if snapshot := f.want("shop", "a", "ready"); len(snapshot.Finalizers) == 0 || f.site[id].ID == "" {
		t.Fatal("the snapshot was let go before the restore")
	}
	f.addClaim("restored", corev1.PersistentVolumeClaimSpec{VolumeName: "pvc-2"})
	if snapshot := f.want("shop", "a", "ready"); len(snapshot.Finalizers) > 0 || f.site[id].ID != "" {
		t.Fatal("the snapshot stays after the restore")
	}
}
