// Package confirm reads how long a site tries a new Kubernetes minor version before it confirms the upgrade. The plan
// and the site both call it, so a push is refused for exactly what a site could not read.
package confirm

import (
	"fmt"
	"time"
)

const (
	// Annotation is no field of the ClusterVersion, because older sites would reject that.
	Annotation = "atoll.dev/confirm-after"
	// DefaultPeriod covers a day of trade, so that an upgrade at night can still be undone in the evening.
	DefaultPeriod = 24 * time.Hour
)

// Period parses the annotation's value. An empty one stands for the default.
func Period(value string) (time.Duration, error) {
	if value == "" {
		return DefaultPeriod, nil
	}
	period, err := time.ParseDuration(value)
	if err != nil || period < 0 {
		return 0, fmt.Errorf("%q is not a period in hours or minutes, such as 72h", value)
	}
	return period, nil
}
