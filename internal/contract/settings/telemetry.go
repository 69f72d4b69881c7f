package settings

import (
	"cmp"
	"time"
)

// Telemetry turns on the metrics and logs that a site sends through its hub. The kind's schema bounds the values.
type Telemetry struct {
	IntervalSeconds int64 `json:"intervalSeconds,omitempty"`
	SpoolBytes      int64 `json:"spoolBytes,omitempty"`
	BytesPerDay     int64 `json:"bytesPerDay,omitempty"`
	Audit           bool  `json:"audit,omitempty"`
}

// Interval returns the time between two scrapes.
func (t Telemetry) Interval() time.Duration {
	return time.Duration(cmp.Or(t.IntervalSeconds, 60)) * time.Second
}

// SpoolLimit returns the disk space that each node may use, in bytes.
func (t Telemetry) SpoolLimit() int64 { return cmp.Or(t.SpoolBytes, 256<<20) }

// DailyBudget returns the bytes that the site may send in a day.
func (t Telemetry) DailyBudget() int64 { return cmp.Or(t.BytesPerDay, 50_000_000) }
