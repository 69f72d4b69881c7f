package window_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRulesSelectApps(t *testing.T) {
	prices, noon := []string{"prices"}, time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)
	night, day := wire.Window{From: "02:00", To: "05:00"}, wire.Window{From: "08:00", To: "20:00", Apps: prices}
	for name, row := range map[string]struct {
		rules []wire.Window
		open  string
	}{
		"an exemption":       {[]wire.Window{{Freeze: true, ExceptApps: prices}}, "[prices]"},
		"a team's exemption": {[]wire.Window{{Freeze: true, ExceptApps: []string{"a/prices"}}}, "[a/prices]"},
		"a second freeze":    {[]wire.Window{{Freeze: true, ExceptApps: prices}, {Freeze: true}}, "[]"},
		"the window remains": {[]wire.Window{{Freeze: true, ExceptApps: prices}, night}, "[]"},
		"a further window":   {[]wire.Window{night, day}, "[prices]"},
		"the only window":    {[]wire.Window{day}, "[prices till a/prices a/new older]"},
		"a frozen team":      {[]wire.Window{{Freeze: true, Apps: []string{"a/*"}, ExceptApps: []string{"a/prices"}}}, "[prices till a/prices]"},
	} {
		calendar := checktest.Must(window.New(&wire.Schedule{ByApp: row.rules}))
		var open []string
		for _, app := range []string{"prices", "till", "a/prices", "a/new"} {
			if calendar.For(app).At(noon).Open {
				open = append(open, app)
			}
		}
		if checktest.Must(window.New(&wire.Schedule{Windows: window.ForAllApps(row.rules)})).At(noon).Open {
			open = append(open, "older")
		}
		if fmt.Sprint(open) != row.open {
			t.Errorf("%s: open for %v, want %s", name, open, row.open)
		}
	}
}

func TestOlderSitesNeverChangeMore(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	lists := [][]string{nil, nil, nil, {"prices"}, {"till"}, {"a/*"}, {"a/x", "till"}}
	for range 2000 {
		var rules []wire.Window
		for range 1 + random.IntN(4) {
			w := wire.Window{
				Freeze: random.IntN(4) == 0, From: fmt.Sprintf("%02d:00", random.IntN(24)), To: fmt.Sprintf("%02d:00", random.IntN(24)),
				Apps: lists[random.IntN(len(lists))], ExceptApps: lists[random.IntN(len(lists))],
			}
			if window.Check(w) == nil {
				rules = append(rules, w)
			}
		}
		older := checktest.Must(window.New(&wire.Schedule{Windows: window.ForAllApps(rules)}))
		current := checktest.Must(window.New(&wire.Schedule{ByApp: rules}))
		for _, app := range []string{"prices", "till", "other", "a/x", "a/y"} {
			own := current.For(app)
			for hour := range int64(24) {
				if at := time.Unix(hour*3600, 0); older.At(at).Open && !own.At(at).Open {
					t.Fatalf("at %d:00 an older site changes %s against %+v", hour, app, rules)
				}
			}
		}
	}
}
