package settings_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestDocumentOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	document, err := settings.Decode(f.Read("node/agent/etc/site-settings.json"))
	f.Must(err)
	spec := document.Accepted.Spec
	if problems := spec.Validate(); len(problems) > 0 {
		t.Errorf("the settings are refused: %v", problems)
	}
	if spec.Backups.Schedule != "@every 2m" || spec.Telemetry.Interval() != 10*time.Second || len(spec.DNS.Hosts) != 1 {
		t.Errorf("the settings read as %+v", spec)
	}
}
