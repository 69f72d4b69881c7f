package mcs

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/mcs-api/config/crd"
	mcsv1 "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"
	"sigs.k8s.io/yaml"
)

const (
	// Group is the API group of both kinds.
	Group = mcsv1.GroupName
	// InstalledAnnotation marks a CRD that atoll created. Without it the cluster may have another implementation.
	InstalledAnnotation = "atoll.dev/multi-cluster-services"
	// FieldManager owns what the site's controller writes.
	FieldManager = "atoll-services"
)

// Resource returns "serviceexports" or "serviceimports" in the version that every release of the CRDs serves. The schema
// is that of v1beta1.
func Resource(plural string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: Group, Version: "v1alpha1", Resource: plural}
}

// CRDResource is the resource of CRDs themselves.
func CRDResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
}

// Defines reports whether one of the CRDs defines a kind.
func Defines(group, kind string) bool {
	return group == Group && (kind == mcsv1.ServiceExportKindName || kind == mcsv1.ServiceImportKindName)
}

// Manifests returns upstream's CRDs.
func Manifests() ([][]byte, error) { return [][]byte{crd.ServiceImportCRD, crd.ServiceExportCRD}, nil }

// NeedsCRDs reports whether objects use the kinds without including the CRDs.
func NeedsCRDs(objects []*unstructured.Unstructured) bool {
	uses := func(o *unstructured.Unstructured) bool { return Defines(o.GroupVersionKind().Group, o.GetKind()) }
	defines := func(o *unstructured.Unstructured) bool {
		group, _, _ := unstructured.NestedString(o.Object, "spec", "group")
		return o.GetKind() == "CustomResourceDefinition" && group == Group
	}
	return slices.ContainsFunc(objects, uses) && !slices.ContainsFunc(objects, defines)
}

// Install creates the CRDs that are missing, changes none that exists, and waits until both are served.
func Install(ctx context.Context, client dynamic.Interface) error {
	manifests, _ := Manifests()
	for _, manifest := range manifests {
		definition := &unstructured.Unstructured{}
		if err := yaml.Unmarshal(manifest, definition); err != nil {
			return err
		}
		if err := install(ctx, client, definition); err != nil {
			return fmt.Errorf("install the CRD %s: %w", definition.GetName(), err)
		}
	}
	return nil
}

func install(ctx context.Context, client dynamic.Interface, definition *unstructured.Unstructured) error {
	crds := client.Resource(CRDResource())
	_, err := crds.Get(ctx, definition.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		annotations := map[string]string{InstalledAnnotation: "true"}
		definition.SetAnnotations(annotations)
		_, err = crds.Create(ctx, definition, metav1.CreateOptions{FieldManager: FieldManager})
	}
	if err != nil && !apierrors.IsAlreadyExists(err) { // two apps may be applied at once
		return err
	}
	plural, _, _ := unstructured.NestedString(definition.Object, "spec", "names", "plural")
	return wait.PollUntilContextTimeout(ctx, 250*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
		_, err := client.Resource(Resource(plural)).List(ctx, metav1.ListOptions{Limit: 1})
		if apierrors.IsNotFound(err) {
			return false, nil
		}
		return true, err
	})
}

// Problem says why an export or import keeps its app from being healthy, or returns "". Only this site's part counts: a
// rollout must not wait for another site. Objects without atoll's annotations belong to another implementation.
func Problem(o *unstructured.Unstructured) string {
	if !Annotated(o.GetAnnotations()) {
		return ""
	}
	var typed mcsv1.ServiceImport // an export has the same conditions
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &typed); err != nil {
		return "cannot be decoded: " + err.Error()
	}
	switch c := meta.FindStatusCondition(typed.Status.Conditions, string(mcsv1.ServiceExportConditionReady)); {
	case c == nil || c.ObservedGeneration != o.GetGeneration():
		return "the site has not set it up yet"
	case c.Status != metav1.ConditionTrue:
		return c.Message
	case o.GetKind() == mcsv1.ServiceImportKindName && !hasAllSites(&typed):
		return "the site is setting up its Services"
	}
	return ""
}

// hasAllSites reports whether the status is that of the current list of sites. An annotation changes no generation.
func hasAllSites(imp *mcsv1.ServiceImport) bool {
	sources, err := ReadImport(imp)
	return err == nil && slices.EqualFunc(sources, imp.Status.Clusters, func(s Source, c mcsv1.ClusterStatus) bool { return s.Site == c.Cluster })
}
