package render_test

import (
	"fmt"
	"testing"

	"github.com/atollhq/atoll/fleet/render"
)

func TestSundayAsSevenGetsAScheduleThatPasses(t *testing.T) {
	for _, manifest := range []string{
		`{apiVersion: atoll.dev/v1, kind: SiteSettings, metadata: {name: atoll}, spec: {backups: {schedule: %q,
  recipients: [age1tje6efhwyggzkvxyhwqhdwharhavgdt7k05nm4mt52x2c4mwc4aq97s7n9]}}}`,
		`{apiVersion: batch/v1, kind: CronJob, metadata: {name: close}, spec: {schedule: %q,
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: "c:1"}]}}}}}}`,
	} {
		plan := func(days string) string {
			return outcome(t, &render.Renderer{}, rawRepo("", fmt.Sprintf(manifest, "7 2 * * "+days)), render.Index{})
		}
		for written, meant := range map[string]string{"7": "0", "3,7": "3,0", "5-7": "5,6,0", "1-7/2": "1,3,5,0"} {
			expect(t, plan(written), "refused", `write Sunday as 0: "7 2 * * `+meant+`"`)
			expect(t, plan(meant), "accepted")
		}
		expect(t, plan("8"), "refused", "!write Sunday")
	}
}

func TestFixedTimeZonesGetAWarning(t *testing.T) {
	for zone, want := range map[string]string{
		"EST": "America/New_York", "Etc/GMT+2": "means UTC-2", "UTC": "!warning", "America/Phoenix": "!warning",
	} {
		files := rawRepo("", mapWith("c", ""), "sites/s.yaml", "site: oslo\ntimeZone: "+zone)
		expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "accepted", want)
	}
}

func TestASiteIsToldItsZoneForACronJobWithoutOne(t *testing.T) {
	for spec, want := range map[string]any{"schedule: '0 3 * * *'": "America/Chicago", "schedule: '0 3 * * *', timeZone: UTC": nil} {
		job := `{apiVersion: batch/v1, kind: CronJob, metadata: {name: close}, spec: {` + spec + `,
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: "c:1"}]}}}}}}`
		result, findings := load(repoOf("a/app.yaml", "", "a/m.yaml", job), []render.Site{{Name: "s", TimeZone: "America/Chicago"}}, render.Index{})
		if len(findings) > 0 {
			t.Fatal(findings)
		}
		if got := result.Sites["s"][0].Variables["timezone"]; got != want || len(result.Plan.Warnings) > 0 {
			t.Errorf("%s: the zone is %v, with the warnings %q", spec, got, result.Plan.Warnings)
		}
	}
}
