package agentpod_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/internal/agentpod"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredSettings(t *testing.T) {
	secret := releasedtest.Object[corev1.Secret](t, "882947c5/site/adopted-settings.json")
	settings, err := agentpod.ParseSettings(secret.Data[agentpod.SettingsKey])
	if err != nil || secret.Namespace != agentpod.Namespace || secret.Name != agentpod.Name {
		t.Fatalf("the Secret %s/%s: %v", secret.Namespace, secret.Name, err)
	}
	releasedtest.Whole(t, secret.Data[agentpod.SettingsKey], settings)
}
