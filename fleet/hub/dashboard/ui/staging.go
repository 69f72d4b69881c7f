package ui

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
)

// stageView returns dashboard.SiteApp.Stage.
func stageView(a wire.AppStatus) string {
	switch {
	case a.State != wire.StatePending || a.Wait.Reason == "":
		return ""
	case a.Wait.Staged():
		return "staged"
	}
	return "staging"
}

func holdView(hold *api.SiteHold) string {
	if hold == nil {
		return ""
	}
	text := cmp.Or(hold.Reason, "no reason given")
	if hold.Until != nil {
		text += ", until " + hold.Until.UTC().Format(time.RFC3339)
	}
	return text
}

// windowsView describes each rule that a site has been given, as in "window night: Sat, Sun 02:00-05:00".
func windowsView(desired *wire.Desired) (rules []string) {
	if desired == nil || desired.Schedule == nil {
		return nil
	}
	for _, w := range desired.Schedule.Rules() {
		kind, when := "window", cmp.Or(strings.Join(w.Days, ", "), "daily")
		if w.Freeze {
			kind = "freeze"
		}
		for _, part := range [][2]string{{" ", w.From}, {"-", w.To}, {" from ", w.FirstDay}, {" to ", w.LastDay}} {
			if part[1] != "" {
				when += part[0] + part[1]
			}
		}
		if desired.Schedule.TimeZone == "" {
			when += " (UTC)"
		}
		if window.SelectsApps(w) {
			when += ", for " + window.DescribeApps(w)
		}
		rules = append(rules, fmt.Sprintf("%s %s: %s", kind, w.Name, when))
	}
	return rules
}
