package claims

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// packagedLabel marks the class that EnsureClass has created.
const packagedLabel = "atoll.dev/packaged"

// EnsureClass creates the class replicated if it is missing, or deletes it if it is not wanted.
//
// The class is no packaged manifest, because a site may have had its own of that name before this driver existed. A
// manifest would replace that class, or fail and keep the server from becoming ready.
func EnsureClass(ctx context.Context, client kubernetes.Interface, wanted bool) error {
	classes := client.StorageV1().StorageClasses()
	class, err := classes.Get(ctx, api.ClassName, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && wanted:
		_, err = classes.Create(ctx, &storagev1.StorageClass{
			ObjectMeta:  metav1.ObjectMeta{Name: api.ClassName, Labels: map[string]string{packagedLabel: "true"}},
			Provisioner: api.DriverName, ReclaimPolicy: new(corev1.PersistentVolumeReclaimDelete), AllowVolumeExpansion: new(true),
			VolumeBindingMode: new(storagev1.VolumeBindingWaitForFirstConsumer),
			// Servers get the label when the first claim appears.
			AllowedTopologies: []corev1.TopologySelectorTerm{{
				MatchLabelExpressions: []corev1.TopologySelectorLabelRequirement{{Key: api.ServerLabel, Values: []string{"true"}}},
			}},
		}, metav1.CreateOptions{})
	case err == nil && !wanted && class.Labels[packagedLabel] != "":
		err = classes.Delete(ctx, class.Name, *metav1.NewPreconditionDeleteOptions(string(class.UID)))
	}
	if outdated(err) { // another server was faster
		return nil
	}
	return err
}
