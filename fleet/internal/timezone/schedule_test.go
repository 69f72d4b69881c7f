package timezone_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timezone"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestTheScheduleOfBackups(t *testing.T) {
	midnight := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for schedule, hourInUTC := range map[string]int{"0 3 * * *": 18, "@daily": 15, "TZ=UTC 0 3 * * *": 3, "@every 6h": 6, "": 1} {
		backups := wire.Manifest{"schedule": schedule}
		object := wire.Manifest{"apiVersion": "atoll.dev/v1", "kind": "SiteSettings", "spec": wire.Manifest{"backups": backups}}
		if timezone.Missing(object) {
			timezone.Set(object, "Asia/Tokyo")
		}
		text, _ := backups["schedule"].(string)
		next := checktest.Must(settings.Backups{Schedule: text}.ParseSchedule()).Next(midnight)
		if next.UTC().Hour() != hourInUTC || timezone.Missing(object) {
			t.Errorf("%q has become %q, which runs at %s", schedule, text, next)
		}
	}
}
