// Package duration reads durations as people write them in files.
package duration

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

var durationPart = regexp.MustCompile(`([\d.]+) ?([a-z]+) ?`)

// Parse reads Go's durations, and also days, weeks and units that are written out. A day is 24 hours. Capitals
// stay errors, because 1M may mean a month.
func Parse(text string) (time.Duration, error) {
	return time.ParseDuration(durationPart.ReplaceAllStringFunc(text, func(part string) string {
		m := durationPart.FindStringSubmatch(part)
		n, err := strconv.ParseFloat(m[1], 64)
		if err != nil {
			return part
		}
		switch m[2] {
		case "w", "week", "weeks":
			return fmt.Sprintf("%fh", n*7*24)
		case "d", "day", "days":
			return fmt.Sprintf("%fh", n*24)
		case "hr", "hrs", "hour", "hours", "min", "mins", "minute", "minutes", "sec", "secs", "second", "seconds":
			return m[1] + m[2][:1]
		}
		return m[1] + m[2]
	}))
}
