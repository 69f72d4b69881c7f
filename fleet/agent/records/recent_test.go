package records_test

import (
	"errors"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRecentlyChanged(t *testing.T) {
	now := time.Now()
	lately, yesterday := now.Add(-time.Minute), now.Add(-24*time.Hour)
	for name, row := range map[string]struct {
		trial     records.Trial
		probation records.Probation
		want      bool
	}{
		"long ago":            {records.Trial{Since: yesterday}, records.Probation{Since: yesterday, Passed: true}, false},
		"on trial":            {records.Trial{Trying: "new", Since: yesterday}, records.Probation{Passed: true}, true},
		"healthy lately":      {records.Trial{Since: lately}, records.Probation{Passed: true}, true},
		"on probation":        {records.Trial{}, records.Probation{Since: yesterday}, true},
		"rolled back already": {records.Trial{Since: lately, Bad: "new"}, records.Probation{Since: lately, Failure: "closed the shop"}, false},
	} {
		kv := recordstest.NewKV()
		row.probation.App = "pos"
		checktest.NoError(t, errors.Join(row.trial.Write(t.Context(), kv, "pos", 1), row.probation.Write(t.Context(), kv, 1)))
		got, err := records.RecentlyChanged(t.Context(), kv, []string{"pos", "signs"}, now)
		if err != nil || len(got) > 1 || (len(got) == 1) != row.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
