package records_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestFailureLogs(t *testing.T) {
	kv, noon := recordstest.NewKV(), time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	add := func(app, key string, bundle wire.Digest, at time.Time, lines ...string) {
		t.Helper()
		checktest.NoError(t, records.FailureLog{App: app, Key: key, Bundle: bundle, Excerpt: failurelog.Excerpt{At: at, Lines: lines}}.Add(t.Context(), kv))
	}
	expect := func(what, app string, bundle wire.Digest, at time.Time, want string) {
		t.Helper()
		got, err := records.FindFailureLog(t.Context(), kv, app, bundle, at)
		if err != nil || strings.Join(got.Lines, "\n") != want || (want == "" && got.Missing == "") {
			t.Errorf("%s: %+v, %v", what, got, err)
		}
	}
	expect("no record", "pos", "a", noon, "")
	add("pos", "k1", "a", noon, "hook failed")
	add("pos", "k1", "a", noon)
	expect("a later look without lines", "pos", "a", noon, "hook failed")
	add("pos", "k2", "a", noon.Add(time.Hour), "other variables")
	expect("the first failure of a bundle", "pos", "a", noon.Add(time.Minute), "hook failed")
	expect("the second", "pos", "a", noon.Add(61*time.Minute), "other variables")
	for i := range 30 {
		add("menu", fmt.Sprint(i), wire.Digest(fmt.Sprint(i)), noon, "menu")
	}
	expect("the fifth newest of an app", "menu", "25", noon, "menu")
	expect("the sixth newest", "menu", "24", noon, "")
	expect("another app's", "pos", "a", noon, "hook failed")
	for i := range 20 {
		add(fmt.Sprint("app", i), "k", "a", noon, "x")
	}
	expect("older than twenty", "menu", "29", noon, "")
}
