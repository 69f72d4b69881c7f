package claims

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

const (
	// packagedLabel marks the classes that this package has created.
	packagedLabel     = "atoll.dev/packaged"
	defaultAnnotation = "storageclass.kubernetes.io/is-default-class"
	localClass        = "local-path"
)

func packaged(name string) *storagev1.StorageClass {
	return &storagev1.StorageClass{
		ObjectMeta:  metav1.ObjectMeta{Name: name, Labels: map[string]string{packagedLabel: "true"}},
		Provisioner: api.DriverName, ReclaimPolicy: new(corev1.PersistentVolumeReclaimDelete), AllowVolumeExpansion: new(true),
		VolumeBindingMode: new(storagev1.VolumeBindingWaitForFirstConsumer),
	}
}

// EnsureClass creates the class replicated if it is missing, or deletes it if it is not wanted.
//
// The class is no packaged manifest, because a site may have had its own of that name before this driver existed. A
// manifest would replace that class, or fail and keep the server from becoming ready.
func EnsureClass(ctx context.Context, client kubernetes.Interface, wanted bool) error {
	class := packaged(api.ClassName)
	// Servers get the label when the first claim appears.
	class.AllowedTopologies = []corev1.TopologySelectorTerm{{
		MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: api.ServerLabel, Values: []string{"true"}}},
	}}
	return ensure(ctx, client, class, wanted)
}

// EnsureAutomaticClass is EnsureClass for the default class. Among several defaults Kubernetes takes the newest, so at a
// site that has its own, this one is created as an ordinary class.
func EnsureAutomaticClass(ctx context.Context, client kubernetes.Interface, wanted bool) error {
	all, err := client.StorageV1().StorageClasses().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	class := packaged(api.AutomaticClass)
	if !slices.ContainsFunc(all.Items, func(c storagev1.StorageClass) bool {
		return c.Name != localClass && c.Annotations[defaultAnnotation] == "true"
	}) {
		class.Annotations = map[string]string{defaultAnnotation: "true"}
	}
	return ensure(ctx, client, class, wanted)
}

func ensure(ctx context.Context, client kubernetes.Interface, class *storagev1.StorageClass, wanted bool) error {
	classes := client.StorageV1().StorageClasses()
	live, err := classes.Get(ctx, class.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && wanted:
		_, err = classes.Create(ctx, class, metav1.CreateOptions{})
	case err == nil && !wanted && live.Labels[packagedLabel] != "":
		err = classes.Delete(ctx, live.Name, *metav1.NewPreconditionDeleteOptions(string(live.UID)))
	}
	if outdated(err) { // another server was faster
		return nil
	}
	return err
}
