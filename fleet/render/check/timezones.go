package check

import (
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/internal/timezone"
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
			text += ", so windows and schedules may have the wrong hour at " + prose.Count(count[zone], "site")
			c.warnOf(repo.Finding{File: first[zone].File, Line: first[zone].Line, Key: "timeZone", Text: text, Try: try})
		}
	}
}
