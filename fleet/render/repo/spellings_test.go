package repo_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/fleet/render/repo"
)

var spellings = map[string]string{
	`from: 2:00, to: "05:00:00"`:                `"from":"02:00","to":"05:00"`,
	`from: 22:00, to: 24:00`:                    `"from":"22:00","to":"00:00"`,
	`from: 10:30 PM, to: 5am`:                   `"from":"22:30","to":"05:00"`,
	`days: [wed, Thursday, TUES]`:               `"days":["Wed","Thu","Tue"]`,
	`days: "Fri-Mon, wed"`:                      `"days":["Fri","Sat","Sun","Mon","Wed"]`,
	`firstDay: 2030/1/2, lastDay: 3 March 2030`: `"firstDay":"2030-01-02","lastDay":"2030-03-03"`,
	`approvalTTL: 7d`:                           `"168h0m0s"`,
	`approvalTTL: 1 week 1.5d 30 min`:           `"204h30m0s"`,
	`approvalTTL: 91d`:                          "from 1m to 90d",
	`approvalTTL: 1M`:                           "is not a duration",
	`approvalTTL: 1 month`:                      "is not a duration",
	`approvalTTL: 1 2h`:                         "is not a duration",
	`approvalTTL: 7`:                            "one of the units",
	`from: "02:00:30", to: 05:00`:               "write HH:MM",
	`firstDay: 01/02/2030`:                      "write YYYY-MM-DD",
	`days: [S]`:                                 "unknown day",
	`days: Mon-Mon`:                             "unknown day",
}

func TestSpellings(t *testing.T) {
	for text, want := range spellings {
		fleet, findings := loadWindows("freezes: {a: {" + text + "}}")
		got := findings.Error()
		if len(findings) == 0 {
			spec, err := json.Marshal(fleet.Windows[0].Spec)
			if err != nil {
				t.Fatal(err)
			}
			got = string(spec)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestScalarsWithOneMeaning(t *testing.T) {
	fleet, findings := repo.Load(fstest.MapFS{
		"fleet.yaml":   {Data: []byte("fleet: '1'\nnamespace:\ngroups: {a: {sites: }}\nstrategy: {waves: [{percent: 10%, atOnce: '20', approval: Yes}]}")},
		"a/app.yaml":   {Data: []byte("namespace:")},
		"sites/s.yaml": {Data: []byte("site: s\nlabels: {pos: 1.30, canary: true}")},
	})
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	wave, labels, namespace := fleet.Strategy.Waves[0], fleet.Sites[0].Labels, fleet.Apps[0].Namespace
	if wave != (repo.Wave{Percent: 10, AtOnce: 20, Approval: true}) || labels["pos"] != "1.30" || labels["canary"] != "true" || namespace != "default" {
		t.Errorf("got %+v, %v and %q", wave, labels, namespace)
	}
	if got := fleet.Warnings.Error(); !strings.Contains(got, "groups.a.sites: is empty, and selects every site") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestOneMistakeHasOneCause(t *testing.T) {
	for text, want := range map[string]string{
		"strategy: {atOnce: 10%}":                            "must be a whole number",
		"strategy: {atOnce: 1.000}":                          "must be a whole number",
		"strategy: {waves: [{group: SOUTH}, {percent: 50}]}": "did you mean south?",
		"```\n": "code fence",
	} {
		if _, findings := loadWindows(text); len(findings) != 1 || !strings.Contains(findings.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, findings, want)
		}
	}
}

// Whatever the spelling, a rule has the only form that released sites read.
func FuzzSpellings(f *testing.F) {
	for text := range spellings {
		f.Add(text)
	}
	released := regexp.MustCompile(`^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)*(([01]\d|2[0-3]):[0-5]\d)*(\d{4}-\d\d-\d\d)*$`)
	f.Fuzz(func(t *testing.T, text string) {
		fleet, findings := loadWindows("freezes: {a: {" + text + "}}")
		if len(findings) > 0 {
			return
		}
		for _, w := range fleet.Windows {
			if s := w.Spec; !released.MatchString(strings.Join(s.Days, "") + s.From + s.To + s.FirstDay + s.LastDay) {
				t.Errorf("sites would get %+v", s)
			}
		}
	})
}
