package cli

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredHubRoute(t *testing.T) {
	secret := releasedtest.Object[*corev1.Secret](t, "882947c5/site/hub-route.json")
	route, err := hubRouteRecord{fake.NewSimpleClientset(secret).CoreV1().Secrets(secret.Namespace)}.Load(t.Context())
	checktest.NoError(t, err)
	releasedtest.Whole(t, secret.Data[hubRouteKey], route)
}
