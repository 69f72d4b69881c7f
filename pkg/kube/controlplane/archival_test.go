package controlplane_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	extensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	extensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/controlplane"
)

var records = schema.GroupVersionResource{Group: "test.atoll.dev", Version: "v1", Resource: "records"}

// checkArchival checks that archival objects own and follow other objects, although the collector holds few of them.
func checkArchival(t *testing.T, config *rest.Config) {
	ctx := t.Context()
	archive := dynamic.NewForConfigOrDie(config).Resource(records)
	configMaps := kubernetes.NewForConfigOrDie(config).CoreV1().ConfigMaps("default")
	await := func(what string, done func() bool) {
		t.Helper()
		err := wait.PollUntilContextTimeout(ctx, 50*time.Millisecond, 2*time.Minute, true, func(context.Context) (bool, error) { return done(), nil })
		if err != nil {
			t.Fatalf("wait for %s: %v", what, err)
		}
	}
	record := func(name string, owners ...metav1.OwnerReference) metav1.OwnerReference {
		object := &unstructured.Unstructured{}
		object.SetGroupVersionKind(records.GroupVersion().WithKind("Record"))
		object.SetName(name)
		object.SetOwnerReferences(owners)
		object, err := archive.Create(ctx, object, metav1.CreateOptions{})
		checktest.NoError(t, err)
		return *metav1.NewControllerRef(object, object.GroupVersionKind())
	}
	recordGone := func(name string) bool {
		_, err := archive.Get(ctx, name, metav1.GetOptions{})
		return apierrors.IsNotFound(err)
	}
	_, err := extensions.NewForConfigOrDie(config).ApiextensionsV1().CustomResourceDefinitions().Create(ctx, &extensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: records.GroupResource().String()},
		Spec: extensionsv1.CustomResourceDefinitionSpec{
			Group: records.Group, Scope: extensionsv1.ClusterScoped, Names: extensionsv1.CustomResourceDefinitionNames{Plural: "records", Kind: "Record"},
			Versions: []extensionsv1.CustomResourceDefinitionVersion{{
				Name: "v1", Served: true, Storage: true,
				Schema: &extensionsv1.CustomResourceValidation{OpenAPIV3Schema: &extensionsv1.JSONSchemaProps{Type: "object"}},
			}},
		},
	}, metav1.CreateOptions{})
	checktest.NoError(t, err)
	await("the kind", func() bool {
		_, err := archive.List(ctx, metav1.ListOptions{})
		return err == nil
	})
	for i := range controlplane.ArchivalPage - 10 {
		record(fmt.Sprint("filler-", i))
	}

	// This also waits until the collector has discovered the kind.
	record("follower", record("leader"))
	checktest.NoError(t, archive.Delete(ctx, "leader", metav1.DeleteOptions{}))
	await("the deletion of a record whose owner is gone", func() bool { return recordGone("follower") })

	for name, policy := range map[string]metav1.DeletionPropagation{
		"background": metav1.DeletePropagationBackground, "foreground": metav1.DeletePropagationForeground, "orphan": metav1.DeletePropagationOrphan,
	} {
		_, err := configMaps.Create(ctx, &corev1.ConfigMap{
			ObjectMeta: metav1.ObjectMeta{Name: name, OwnerReferences: []metav1.OwnerReference{record(name)}},
		}, metav1.CreateOptions{})
		checktest.NoError(t, err)
		// The collector handles ConfigMaps in order, so it knows the dependent once it has deleted a later one.
		_, err = configMaps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{
			Name: "marker", OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: "none", UID: types.UID(name)}},
		}}, metav1.CreateOptions{})
		checktest.NoError(t, err)
		gone := func(name string) bool {
			_, err := configMaps.Get(ctx, name, metav1.GetOptions{})
			return apierrors.IsNotFound(err)
		}
		await("the marker's deletion", func() bool { return gone("marker") })
		checktest.NoError(t, archive.Delete(ctx, name, metav1.DeleteOptions{PropagationPolicy: &policy}))
		await("the deletion of "+name, func() bool { return recordGone(name) })
		switch policy {
		case metav1.DeletePropagationBackground:
			await("the dependent's deletion", func() bool { return gone(name) })
		case metav1.DeletePropagationForeground:
			if !gone(name) {
				t.Error("a foreground deletion has ended before the dependent was deleted")
			}
		case metav1.DeletePropagationOrphan:
			if kept, err := configMaps.Get(ctx, name, metav1.GetOptions{}); err != nil || len(kept.OwnerReferences) > 0 {
				t.Errorf("the orphan: %v, %v", kept, err)
			}
		}
	}

	// A start reads one page. The scan finds the rest, and keeps an object that has lost its owner.
	owner := record("owner")
	for i := range 10 {
		record(fmt.Sprint("more-", i))
	}
	record("a-first", owner)
	record("z-last", owner)
	sparse := controlplane.NewSparseClient(metadata.NewForConfigOrDie(config)).Resource(records)
	list := func(want ...string) string {
		t.Helper()
		all, err := sparse.List(ctx, metav1.ListOptions{})
		checktest.NoError(t, err)
		if !slices.EqualFunc(all.Items, want, func(o metav1.PartialObjectMetadata, name string) bool { return o.Name == name }) {
			t.Errorf("the collector holds %v, want %v", all.Items, want)
		}
		return all.ResourceVersion
	}
	from := metav1.ListOptions{ResourceVersion: list("a-first")}
	events, err := sparse.Watch(ctx, from)
	checktest.NoError(t, err)
	defer events.Stop()
	record("plain")
	checktest.NoError(t, archive.Delete(ctx, "plain", metav1.DeleteOptions{}))
	if event := <-events.ResultChan(); event.Type != "DELETED" {
		t.Errorf("of a record without owners, the collector sees %v", event)
	}
	events.Stop()
	if _, err := sparse.Watch(ctx, from); !apierrors.IsResourceExpired(err) {
		t.Errorf("the second watch after an incomplete list: %v", err)
	}
	_, err = archive.Patch(ctx, "a-first", types.MergePatchType, []byte(`{"metadata":{"ownerReferences":null}}`), metav1.PatchOptions{})
	checktest.NoError(t, err)
	list("a-first", "z-last")
}
