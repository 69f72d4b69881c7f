package settings_test

import (
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/settings"
)

func TestLimitsReplaceTheirDefaults(t *testing.T) {
	type limits struct {
		keep         settings.Keep
		spool, daily int64
	}
	for text, want := range map[string]limits{
		"{backups: {}, telemetry: {}}": {settings.Keep{Last: 24, Daily: 7, Weekly: 4}, 256 << 20, 50_000_000},
		"{backups: {keep: {last: 1, daily: 2, weekly: 3}}, telemetry: {spoolBytes: 4, bytesPerDay: 5}}": {
			settings.Keep{Last: 1, Daily: 2, Weekly: 3}, 4, 5,
		},
	} {
		var spec settings.Spec
		checktest.NoError(t, yaml.UnmarshalStrict([]byte(text), &spec))
		if got := (limits{spec.Backups.Retention(), spec.Telemetry.SpoolLimit(), spec.Telemetry.DailyBudget()}); got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
	}
}
