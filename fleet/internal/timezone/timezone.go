// Package timezone gives schedules a site's time zone, and recognises valid names of zones that rarely mean what their
// author thinks.
package timezone

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Doubt says why a zone may put a shop's windows at the wrong hour, and what to write. Both are empty for a city's zone
// and for UTC, which nobody mistakes for local time.
func Doubt(zone string) (text, try string) {
	city := map[string]string{
		"EST": "America/New_York", "MST": "America/Denver or America/Phoenix", "GMT": "Europe/London",
	}[zone]
	offset, fixed := strings.CutPrefix(zone, "Etc/GMT")
	switch hours, err := strconv.Atoi(offset); {
	case city != "":
		text = zone + " has no daylight saving time"
	case fixed && err == nil && hours != 0:
		text = fmt.Sprintf("%s means UTC%+d, and has no daylight saving time", zone, -hours)
	default:
		return "", ""
	}
	return text, "name the zone by its city, such as " + cmp.Or(city, "Europe/Berlin or America/Chicago")
}
