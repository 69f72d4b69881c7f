package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestWhichSettingsShortenAUnit(t *testing.T) {
	units := checktest.Must(allUnits(os.DirFS(root)))
	for _, c := range []struct {
		unit, setting string
		shortens      bool
	}{
		{"site/TestHistories:cuts", "ATOLL_POWER_CUTS=20", true},
		{"site/TestHistories:cuts", "ATOLL_POWER_CUTS=100", false},
		{"site/TestHistories:cuts", "ATOLL_POWER_CUTS=1000", false},
		{"site/TestHistories:faults", "ATOLL_POWER_CUTS=20", false},
		{"site/TestHistories:boots", "ATOLL_READY_EVERY=5", true},
		{"site/TestHistories:cuts:02", "ATOLL_READY_EVERY=5", false},
		{"fleet/TestTelemetryOfARealSite", "ATOLL_TELEMETRY_CUT=2m", true},
		{"fleet/TestTelemetryOfARealSite", "ATOLL_TELEMETRY_CUT=2h", false},
		{"fleet/TestShopBadPushes", "ATOLL_SHOP_STEPS=removal", true},
		{"fuzz/scripts/selfextract/branch/FuzzBranch", "ATOLL_FUZZ_FOR=100x", true},
	} {
		name, value, _ := strings.Cut(c.setting, "=")
		env := map[string]string{name: value}
		got := checktest.Must(named(units, []string{c.unit}))[0].shortenedBy(func(key string) string { return env[key] })
		if (got != "") != c.shortens {
			t.Errorf("%s with %s is shortened by %q", c.unit, c.setting, got)
		}
	}
	for prefix := range ownSizes {
		if !slices.ContainsFunc(units, func(u unit) bool { return strings.HasPrefix(u.name, prefix) }) {
			t.Errorf("ownSizes has %s, which no longer exists", prefix)
		}
	}
}

func TestAShortenedRunIsNoPass(t *testing.T) {
	t.Setenv("CUTS", "10")
	t.Setenv("NODES", "1")
	synctest.Test(t, func(t *testing.T) {
		s := newScripted(t, "never", "passed-earlier", "passed-here", "failed")
		for i := range s.all {
			s.all[i].env = []string{"CUTS=100", "NODES=3"}
		}
		checktest.NoError(t, table{
			"passed-earlier": {result: passed, commit: "old", date: s.fresh.since},
			"passed-here":    {result: passed, commit: "new", date: s.fresh.since},
			"failed":         {result: failed, commit: "old", date: s.fresh.since},
		}.write(s.file(), s.all))
		checktest.NoError(t, s.run(t.Context()))
		s.want(t, "failed never passed-earlier passed-here", shortened, shortened, passed, failed)

		var status strings.Builder
		s.out = &status
		checktest.NoError(t, s.status())
		for _, want := range []string{"at new with CUTS=10 NODES=1\n", "1 of 4 scenarios have passed"} {
			if !strings.Contains(status.String(), want) {
				t.Errorf("the status lacks %q:\n%s", want, &status)
			}
		}

		s.chosen, s.results = s.all[:1], map[string][]result{"never": {failed}}
		if s.run(t.Context()) == nil {
			t.Error("a shortened unit that is flaky did not fail the soak")
		}
		s.want(t, "never never", flaky)
	})
}
