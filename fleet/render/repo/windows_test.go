package repo_test

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func loadWindows(text string) (*repo.Fleet, repo.Findings) {
	return repo.Load(fstest.MapFS{"fleet.yaml": {Data: []byte("fleet: 1\ngroups: {south: {sites: region=south}}\n" + text)}})
}

func TestWindows(t *testing.T) {
	fleet, findings := loadWindows(`
windows:
  night:
    group: south
    days: [Sat, Sun]
    from: 23:00
    to: "05:00"
    approvalTTL: 48h
freezes:
  christmas: {firstDay: 2026-12-20, lastDay: "2026-12-27"}
`)
	if err := findings.Err(); err != nil {
		t.Fatal(err)
	}
	want := []string{
		`{"kind":"Window","selector":{"matchLabels":{"region":"south"}},"days":["Sat","Sun"],"from":"23:00","to":"05:00","approvalTTL":"48h0m0s"}`,
		`{"kind":"Freeze","firstDay":"2026-12-20","lastDay":"2026-12-27"}`,
	}
	for i := range want {
		if got, err := json.Marshal(fleet.Windows[i].Spec); err != nil || string(got) != want[i] {
			t.Errorf("%s: %s, %v", fleet.Windows[i].Name, got, err)
		}
	}
}

func TestBadWindows(t *testing.T) {
	for text, want := range map[string]string{
		`windows: {a: {from: "02:00"}}`:                             "needs from and to",
		`windows: {a: {from: 2.30, to: 5:00}}`:                      "write HH:MM",
		`windows: {a: {from: 24:00, to: 02:00}}`:                    "from 00:00 to 23:59",
		`windows: {a: {from: 2, to: 5}}`:                            "write HH:MM",
		`windows: {a: {from: 02:00, to: 05:00, days: [weekend]}}`:   "use Mon, Tue",
		`windows: {a: {from: 02:00, to: 05:00, days: []}}`:          "names no day",
		`windows: {a: {from: 02:00, to: 05:00, days: [Mon, Mon]}}`:  "twice",
		`windows: {a: {from: 02:00, to: 05:00, group: north}}`:      `no group "north"`,
		`windows: {a: {from: 02:00, to: 05:00, timeZone: UTC}}`:     "timeZone",
		`windows: {Night: {from: 02:00, to: 05:00}}`:                "cannot be a name",
		`freezes: {a: {firstDay: 24.12.2026}}`:                      "write YYYY-MM-DD",
		`freezes: {a: {firstDay: 2026-12-27, lastDay: 2026-12-20}}`: "before firstDay",
		`freezes: {a: {lastDay: }}`:                                 "remove the key",
		`freezes: {a: {sites: lanes>3}}`:                            "compares numbers",
		`freezes: {a: {approvalTTL: 1s}}`:                           "must be a time from 1m",
		`freezes: {a: {apps: []}}`:                                  "names no app",
		`freezes: {a: {apps: }}`:                                    "names no app",
		`freezes: {a: {exceptApps: [price*]}}`:                      "write APP, TEAM/APP or TEAM/*",
		`freezes: {a: {apps: "till, a/b", exceptApps: a/*}}`:        "both apps and exceptApps cover a/b",
		`freezes: {a: }`: "would last for ever",
		"windows: {a: {from: 02:00, to: 05:00}}\nfreezes: {a: {days: [Sat]}}": "same name",
	} {
		if _, findings := loadWindows(text); findings.Err() == nil || !strings.Contains(findings.Err().Error(), want) {
			t.Errorf("%s: %v, want %q", text, findings.Err(), want)
		}
	}
}
