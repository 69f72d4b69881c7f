package verdict

import (
	"context"
	"encoding/json"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/expendable"
)

// unsavedClaims returns the claims that need a backup, for a site that makes none, unless its fleet has declined backups.
func (m *member) unsavedClaims(ctx context.Context) ([]string, error) {
	var object metav1.PartialObjectMetadata
	data, err := m.Admin.Discovery().RESTClient().Get().AbsPath("/apis", settings.Group, settings.Version, settings.Resource, settings.Name).
		Param("resourceVersion", cached().ResourceVersion).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(data, &object)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, err
	}
	if object.Annotations[settings.BackupsAnnotation] == settings.BackupsDeclined {
		return nil, nil
	}
	claims, err := expendable.Reader{Core: m.Admin.CoreV1(), Apps: m.Admin.AppsV1()}.Read(ctx)
	return claims.Needed, err
}
