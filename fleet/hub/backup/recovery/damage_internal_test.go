package recovery

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func TestACompleteBackupNamesTheVolumesThatItLacks(t *testing.T) {
	storage := &api.SiteStorage{BackupsAtHub: true, Volumes: []api.SiteVolume{{Claim: "shop/new"}}}
	check := withReport(hubapi.BackupCheck{State: hubapi.BackupComplete}, &api.SiteStatus{Storage: storage})
	if !strings.Contains(check.Detail, "no backup yet of shop/new") {
		t.Errorf("got %+v", check)
	}
}
