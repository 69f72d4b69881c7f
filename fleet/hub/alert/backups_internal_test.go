package alert

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
)

func TestFindingsAboutBackups(t *testing.T) {
	now := time.Now()
	ofHub := func(b hubapi.HubBackup) []Finding { return AppendHub(nil, Hub{Backup: b}, now) }
	ofSite := func(problem string) []Finding {
		return appendBackups(nil, &api.SiteStorage{Problem: problem, Volumes: []api.SiteVolume{{MissingBackup: &metav1.Time{Time: now}}}}, now)
	}
	if found := append(ofHub(hubapi.HubBackup{}), ofHub(hubapi.HubBackup{Scheduled: true})...); len(found) > 0 {
		t.Errorf("nothing is wrong, but %+v", found)
	}
	for want, row := range map[string]struct {
		found    []Finding
		critical bool
		delay    time.Duration
	}{
		"own backup fails: disk full": {ofHub(hubapi.HubBackup{Problem: "disk full"}), false, time.Minute},
		"own backup is overdue":       {ofHub(hubapi.HubBackup{Overdue: true}), true, time.Minute},
		"damaged: pack-1 is missing":  {ofSite(hubapi.DamagedBackupProblem + ": pack-1 is missing"), false, 0},
		"missing or damaged":          {ofSite("volume shop/data is degraded"), false, time.Minute},
	} {
		if f := row.found; len(f) != 1 || !strings.Contains(f[0].Text, want) || f[0].Critical != row.critical || f[0].Delay != row.delay {
			t.Errorf("%s: %+v", want, f)
		}
	}
}
