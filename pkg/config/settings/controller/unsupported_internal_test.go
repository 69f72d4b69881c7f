package controller

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestEveryUnsupportedSettingIsNamed(t *testing.T) {
	spec := settings.Spec{VirtualIP: "192.0.2.10", Backups: &settings.Backups{}}
	err := unsupported(spec, settings.Cluster{ExternalDatastore: true})
	if err == nil || !strings.Contains(err.Error(), "spec.backups") || !strings.Contains(err.Error(), "spec.virtualIP") {
		t.Errorf("with an external datastore: %v", err)
	}
}
