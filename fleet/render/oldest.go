package render

import (
	"math"
	"regexp"
	"strconv"

	"github.com/atollhq/atoll/fleet/repo"
)

var minorVersion = regexp.MustCompile(`^v?(1)\.(\d{1,3})`)

// oldest returns the oldest version of Kubernetes that objects must suit: what fleet.yaml says, or an even older one that a site runs.
func oldest(fleet *repo.Fleet, sites []Site) string {
	version, minor := fleet.Kubernetes, math.MaxInt
	if m := minorVersion.FindStringSubmatch(version); m != nil {
		minor, _ = strconv.Atoi(m[2]) // digits
	}
	for _, s := range sites {
		m := minorVersion.FindStringSubmatch(s.Kubernetes)
		if m == nil {
			continue
		}
		if n, _ := strconv.Atoi(m[2]); n < minor {
			version, minor = "1."+m[2], n
		}
	}
	return version
}
