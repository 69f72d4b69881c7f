package check

import (
	"maps"
	"regexp"
	"slices"

	"github.com/atollhq/atoll/fleet/internal/timezone"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// warnOfTimeZones warns once for each doubtful zone, because an import gives the same one to hundreds of sites.
func (c *Commit) warnOfTimeZones() {
	count, first := map[string]int{}, map[string]*Site{}
	for _, s := range c.Sites {
		count[s.TimeZone]++
		if first[s.TimeZone] == nil {
			first[s.TimeZone] = s
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(first)) {
		if text, try := timezone.Doubt(zone); text != "" {
			text += ", so windows may open at the wrong hour at " + prose.Count(count[zone], "site")
			c.warnOf(repo.Finding{File: first[zone].File, Line: first[zone].Line, Key: "timeZone", Text: text, Try: try})
		}
	}
}

func (s *Site) hasLocalTime() bool {
	return !slices.Contains([]string{"", "UTC", "Etc/UTC"}, s.TimeZone)
}

// everyHour matches the schedules that mean the same in every time zone.
var everyHour = regexp.MustCompile(`^\s*(@hourly|@every\s.*|\S+(\s+(\*|\*/1|\?)){4})\s*$`)

// warnOfCronTimes finds CronJobs that ignore the site's time zone. A nightly job in UTC runs while some shops are open.
func (c *Commit) warnOfCronTimes(s *Site, objects []placed) {
	if !s.hasLocalTime() {
		return
	}
	for _, o := range objects {
		if !o.is("batch", "CronJob") || manifest.Text(o.Data, "spec", "timeZone") != "" {
			continue
		}
		if !everyHour.MatchString(manifest.Text(manifest.Fill(o.Data, o.at.allValues()), "spec", "schedule")) {
			c.warnOf(o.NamedFinding([]string{"spec", "schedule"},
				"follows the clock of the server, which is usually UTC, and not the site's time zone",
				"set `timeZone: ${timezone}` beside the schedule, or `timeZone: UTC` if that is meant"))
		}
	}
}
