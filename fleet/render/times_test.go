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

func TestACronJobWithoutATimeZone(t *testing.T) {
	for _, row := range [][3]string{
		{"schedule: '0 3 * * *'", "America/Chicago", "timeZone: ${timezone}"},
		{"schedule: '@daily'", "America/Chicago", "timeZone: ${timezone}"},
		{"schedule: '0 3 * * *', timeZone: '${timezone}'", "America/Chicago", "!warning"},
		{"schedule: '0 3 * * *', timeZone: UTC", "America/Chicago", "!warning"},
		{"schedule: '*/5 * * * *'", "America/Chicago", "!warning"},
		{"schedule: '0 3 * * *'", "UTC", "!warning"},
	} {
		job := `{apiVersion: batch/v1, kind: CronJob, metadata: {name: close}, spec: {` + row[0] + `,
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: "c:1"}]}}}}}}`
		files := rawRepo("", job, "sites/s.yaml", "site: a\n---\nsite: oslo\ntimeZone: "+row[1])
		expect(t, outcome(t, &render.Renderer{}, files, render.Index{}), "accepted", row[2])
	}
}
