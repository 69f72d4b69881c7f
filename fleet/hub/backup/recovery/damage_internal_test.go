package recovery

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func TestABackupThatLacksAClaimIsIncomplete(t *testing.T) {
	for want, storage := range map[string]api.SiteStorage{
		"incomplete: the backup lacks shop/new; the next": {Volumes: []api.SiteVolume{{Claim: "shop/new"}}},
		"incomplete: the backup lacks shop/ledger; move":  {LocalClaims: []string{"shop/ledger"}},
		"complete: ": {Volumes: []api.SiteVolume{{Claim: "shop/cache", Expendable: true}}},
	} {
		check := withReport(hubapi.BackupCheck{State: hubapi.BackupComplete}, &api.SiteStatus{Storage: &storage})
		if got := string(check.State) + ": " + check.Detail; !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
