package claims_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/pkg/volume/claims"
)

// volumes keeps the site's volumes in memory; all are provisional.
type volumes map[string]api.Volume

func (v volumes) Get(_ context.Context, id string) (api.Volume, error) {
	if found, ok := v[id]; ok {
		return found, nil
	}
	return api.Volume{}, api.ErrNotFound
}

func (v volumes) Provision(_ context.Context, spec api.Spec, _ string) (api.Volume, error) {
	v[spec.ID] = api.Volume{ID: spec.ID, SizeBytes: spec.SizeBytes}
	if spec.Source != nil {
		v[spec.ID] = api.Volume{ID: spec.ID, State: api.Filling}
	}
	return v[spec.ID], nil
}

func (v volumes) Provisional() []string                            { return slices.Collect(maps.Keys(v)) }
func (volumes) Keep(context.Context, string) error                 { return nil }
func (volumes) Grow(context.Context, string, int64) (int64, error) { return 0, api.ErrNoSpace }
func (v volumes) Delete(_ context.Context, id string) error {
	delete(v, id)
	return nil
}

func newClaim() *corev1.PersistentVolumeClaim {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "db", UID: "1", Annotations: map[string]string{"volume.kubernetes.io/storage-provisioner": api.DriverName}},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new(api.ClassName), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1G")}},
		},
	}
}

func newClass() *storagev1.StorageClass {
	return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{Name: api.ClassName}, Provisioner: api.DriverName}
}

// reconcile makes two passes with the objects cached in the caches and stored in the API, and returns the events.
// One more pass follows each pause.
func reconcile(t *testing.T, site volumes, cached, stored []runtime.Object, pauses ...time.Duration) (*fake.Clientset, string) {
	t.Helper()
	var indexers [4]cache.Indexer
	for i := range indexers {
		indexers[i] = cache.NewIndexer(cache.MetaNamespaceKeyFunc, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
	}
	for _, o := range cached {
		i := 0
		switch o.(type) {
		case *corev1.PersistentVolume:
			i = 1
		case *corev1.Pod:
			i = 2
		case *corev1.Node:
			i = 3
		}
		if err := indexers[i].Add(o); err != nil {
			t.Fatal(err)
		}
	}
	client, events := fake.NewSimpleClientset(append(stored, newClass())...), record.NewFakeRecorder(10)
	r := &claims.Reconciler{
		Objects: claims.Objects{
			Claims: listers.NewPersistentVolumeClaimLister(indexers[0]), Volumes: listers.NewPersistentVolumeLister(indexers[1]),
			Pods: listers.NewPodLister(indexers[2]), Nodes: listers.NewNodeLister(indexers[3]),
		},
		Client: client, Events: events, Site: site, Log: slog.New(slog.DiscardHandler),
		Resolve: func(_ context.Context, claim api.Claim) (*api.Source, int64, error) {
			switch claim.Annotations["backup"] {
			case "":
				return nil, 0, nil
			case "offline":
				return nil, 0, errors.New("the hub is offline")
			}
			size := resource.MustParse(claim.Annotations["backup"])
			return &api.Source{Kind: "backup"}, size.Value(), nil
		},
	}
	r.Reconcile(t.Context())
	r.Reconcile(t.Context())
	for _, pause := range pauses {
		time.Sleep(pause)
		r.Reconcile(t.Context())
	}
	close(events.Events)
	var all []string
	for e := range events.Events {
		all = append(all, e)
	}
	return client, strings.Join(all, "\n")
}

func TestProvisioning(t *testing.T) {
	type claim = corev1.PersistentVolumeClaim
	for _, row := range []struct {
		name         string
		change       func(*claim)
		event        string
		volumes, pvs int
	}{
		{"plain", func(*claim) {}, "ProvisioningSucceeded", 1, 1},
		{"waits for a pod", func(c *claim) { c.Annotations = nil }, "", 0, 0},
		{"another class", func(c *claim) { c.Spec.StorageClassName = new("local-path") }, "", 0, 0},
		{"is not bound while it is filled", func(c *claim) { c.Annotations["backup"] = "1Mi" }, "", 1, 0},
		{"is not empty because its backup is out of reach", func(c *claim) { c.Annotations["backup"] = "offline" }, "the hub is offline", 0, 0},
		{"smaller than its backup", func(c *claim) { c.Annotations["backup"] = "2Gi" }, "its source has 2.0 GiB", 0, 0},
		{"many writers", func(c *claim) { c.Spec.AccessModes[0] = corev1.ReadWriteMany }, "cannot be ReadWriteMany; try: ask for ReadWriteOnce", 0, 0},
		{"raw block", func(c *claim) { c.Spec.VolumeMode = new(corev1.PersistentVolumeBlock) }, "volumeMode Block", 0, 0},
		{"beyond int64", func(c *claim) { c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse("1e30") }, "at most 1Ti", 0, 0},
		{"unknown source", func(c *claim) { c.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: "Tape"} }, "filled from a Tape", 0, 0},
		{"another namespace's claim", func(c *claim) {
			c.Spec.DataSourceRef = &corev1.TypedObjectReference{Kind: "PersistentVolumeClaim", Namespace: new("payroll")}
		}, "in another namespace", 0, 0},
	} {
		c, site := newClaim(), volumes{}
		row.change(c)
		client, events := reconcile(t, site, []runtime.Object{c}, []runtime.Object{c})
		pvs, err := client.CoreV1().PersistentVolumes().List(t.Context(), metav1.ListOptions{})
		if err != nil || len(site) != row.volumes || len(pvs.Items) != row.pvs || !strings.Contains(events, row.event) ||
			strings.Contains(events, "\n") || (events == "") != (row.event == "") {
			t.Errorf("%s: %d volumes, %d PersistentVolumes, events %q (%v)", row.name, len(site), len(pvs.Items), events, err)
		}
	}
}

func TestDataIsDeletedOnlyOnTheWordOfTheAPI(t *testing.T) {
	released := func(policy corev1.PersistentVolumeReclaimPolicy, version string) []runtime.Object {
		pv := claims.VolumeObject(api.Volume{ID: "pvc-1"}, newClaim(), newClass())
		pv.Spec.PersistentVolumeReclaimPolicy, pv.ResourceVersion = policy, version
		pv.Status.Phase, pv.DeletionTimestamp = corev1.VolumeReleased, new(metav1.Now())
		return []runtime.Object{pv}
	}
	for _, row := range []struct {
		name           string
		cached, stored []runtime.Object
		kept           bool
	}{
		{"released", released("Delete", "1"), released("Delete", "1"), false},
		{"retained", released("Retain", "1"), released("Retain", "1"), true},
		{"retained a moment ago", released("Delete", "1"), released("Retain", "2"), true},
		{"the claim went while the volume was filled", nil, nil, false},
		{"the cache lacks the claim", nil, []runtime.Object{newClaim()}, true},
		{"the cache lacks the PersistentVolume", nil, released("Retain", "1"), true},
	} {
		site := volumes{"pvc-1": {}}
		if reconcile(t, site, row.cached, row.stored); (len(site) == 1) != row.kept {
			t.Errorf("%s: the volumes are %v", row.name, site)
		}
	}
}

func TestAPodForAgentsGetsAnEvent(t *testing.T) {
	server := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: map[string]string{"node-role.kubernetes.io/control-plane": "true"}}}
	agent := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "till", Labels: map[string]string{"till": "yes"}}}
	claim := newClaim()
	claim.Annotations = nil
	for name, spec := range map[string]corev1.PodSpec{"selector": {NodeSelector: agent.Labels}, "name": {NodeName: "till"}, "anywhere": {}} {
		spec.Volumes = []corev1.Volume{{VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "db"}}}}
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "p", UID: "2"}, Spec: spec, Status: corev1.PodStatus{Phase: corev1.PodPending}}
		_, events := reconcile(t, volumes{}, []runtime.Object{server, agent, claim, pod}, nil)
		if strings.Contains(events, "only servers can mount") != (name != "anywhere") {
			t.Errorf("%s: the events are %q", name, events)
		}
	}
}

func TestEnsureClassLeavesASitesOwnClassAlone(t *testing.T) {
	own := newClass()
	own.Provisioner = "driver.longhorn.io"
	blank, longhorn := fake.NewSimpleClientset(), fake.NewSimpleClientset(own)
	for _, row := range []struct {
		client      *fake.Clientset
		wanted      bool
		provisioner string
	}{
		{blank, true, api.DriverName}, {blank, true, api.DriverName}, {blank, false, ""}, {blank, false, ""},
		{longhorn, true, own.Provisioner}, {longhorn, false, own.Provisioner},
	} {
		err := claims.EnsureClass(t.Context(), row.client, row.wanted)
		got := ""
		if class, err := row.client.StorageV1().StorageClasses().Get(t.Context(), api.ClassName, metav1.GetOptions{}); err == nil {
			got = class.Provisioner
		}
		if err != nil || got != row.provisioner {
			t.Errorf("wanted %v: the provisioner is %q, want %q (%v)", row.wanted, got, row.provisioner, err)
		}
	}
}

func TestAVolumeThatOpensGetsAWarningOnlyIfThatLasts(t *testing.T) {
	for pause, want := range map[time.Duration]string{3 * time.Second: "", time.Minute: "Warning ProvisioningFailed it is being opened; try: wait"} {
		synctest.Test(t, func(t *testing.T) {
			site := volumes{"pvc-1": {ID: "pvc-1", State: api.Filling, Problem: &api.Problem{Cause: "it is being opened", Remedy: "wait"}}}
			claim := []runtime.Object{newClaim()}
			if _, events := reconcile(t, site, claim, claim, pause); events != want {
				t.Errorf("after %s the events are %q", pause, events)
			}
		})
	}
}
