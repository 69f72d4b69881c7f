package window

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const day = 24 * 60 * 60 // seconds on a wall clock

// rule is a parsed wire.Window. Dates count days since 1970-01-01, times count seconds since midnight.
type rule struct {
	source      wire.Window
	weekdays    [7]bool
	from, to    int64
	first, last int64
}

func parse(w wire.Window) (r rule, err error) {
	r.source = w
	for _, name := range w.Days {
		i := slices.Index([]string{"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"}, name)
		if i < 0 {
			return r, fmt.Errorf("unknown day %q: use Mon, Tue, Wed, Thu, Fri, Sat or Sun", name)
		}
		r.weekdays[i] = true
	}
	if len(w.Days) == 0 {
		r.weekdays = [7]bool{true, true, true, true, true, true, true}
	}
	if r.from, err = parseTime("from", w.From); err != nil {
		return r, err
	}
	if r.to, err = parseTime("to", w.To); err != nil {
		return r, err
	}
	if r.first, err = parseDate("firstDay", w.FirstDay, math.MinInt64); err != nil {
		return r, err
	}
	if r.last, err = parseDate("lastDay", w.LastDay, math.MaxInt64); err != nil {
		return r, err
	}
	if r.last < r.first {
		return r, fmt.Errorf("lastDay %s is before firstDay %s", w.LastDay, w.FirstDay)
	}
	return r, checkApps(w)
}

func parseTime(field, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return 0, fmt.Errorf("%s: %q is not a time of day: write HH:MM, from 00:00 to 23:59", field, text)
	}
	return int64(t.Hour()*3600 + t.Minute()*60), nil
}

func parseDate(field, text string, absent int64) (int64, error) {
	if text == "" {
		return absent, nil
	}
	t, err := time.Parse(time.DateOnly, text)
	if err != nil {
		return 0, fmt.Errorf("%s: %q is not a date: write YYYY-MM-DD", field, text)
	}
	return t.Unix() / day, nil
}

// covers reports whether a wall clock reading is inside the rule. The hours after midnight belong to the day before.
func (r *rule) covers(wall int64) bool {
	date, second := split(wall)
	if r.from < r.to {
		return r.from <= second && second < r.to && r.beginsOn(date)
	}
	return (second >= r.from && r.beginsOn(date)) || (second < r.to && r.beginsOn(date-1))
}

func (r *rule) beginsOn(date int64) bool {
	return r.first <= date && date <= r.last && r.weekdays[time.Unix(date*day, 0).UTC().Weekday()]
}

// split rounds down, also before 1970: a clock that was reset gets there west of Greenwich.
func split(wall int64) (date, second int64) {
	second = (wall%day + day) % day
	return (wall - second) / day, second
}
