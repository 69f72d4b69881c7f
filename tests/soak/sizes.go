package main

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// ownSizes has the variables that a test reads although its unit does not set them, by the beginning of the unit's
// name. Each has the test's default, or no value if every value leaves something out.
var ownSizes = map[string][]string{
	"dashboard/TestTenThousand":      {"ATOLL_DASHBOARD_SITES=10000"},
	"datastore/fast":                 {"SKIP"},
	"datastore/suites-":              {"SUITES", "RUN", "SKIP"},
	"fleet/TestShopCampaign":         {"ATOLL_STEPS=200"},
	"fleet/TestShopMistakes":         {"ATOLL_SHOP_STEPS"},
	"fleet/TestTelemetryOfManySites": {"ATOLL_TELEMETRY_SITES=10000"},
	"site/TestHistories:cuts":        {"ATOLL_READY_EVERY=10"},
	"site/TestVolumePowerCuts":       {"ATOLL_CUTS_UNTIL", "ATOLL_FAILOVER_EVERY=10"},
}

// shortenedBy returns the caller's settings that make the unit check less than usual, or "".
func (u unit) shortenedBy(getenv func(string) string) string {
	sizes := slices.Clone(u.env)
	for prefix, own := range ownSizes {
		if strings.HasPrefix(u.name, prefix) {
			sizes = append(sizes, own...)
		}
	}
	var settings []string
	for _, size := range sizes {
		name, usual, _ := strings.Cut(size, "=")
		if given := getenv(name); given != "" && checksLess(name, given, usual) {
			// A tab or a line break would damage the table.
			settings = append(settings, name+"="+strings.Join(strings.Fields(given), " "))
		}
	}
	slices.Sort(settings)
	return strings.Join(settings, " ")
}

// checksLess takes a value that cannot be compared as less, so that the table never claims too much.
func checksLess(name, given, usual string) bool {
	got, want := amount(given), amount(usual)
	switch {
	case got <= 0 || want <= 0:
		return given != usual
	case strings.HasSuffix(name, "_EVERY"): // an interval between checks
		return got > want
	}
	return got < want
}

// amount returns a count or a duration as a number, and 0 for any other text.
func amount(text string) int64 {
	if d, err := time.ParseDuration(text); err == nil {
		return int64(d)
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	return 0
}
