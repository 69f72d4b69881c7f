package repository

import (
	"slices"
	"time"
)

// Retention says which backups stay: the Last newest ones, and the newest of each of the latest Daily days and Weekly
// weeks (UTC) that have a backup. The newest always stays. No rule refers to the present, so neither a long outage nor
// a jump of the clock expires more than the next backup would.
type Retention struct{ Last, Daily, Weekly int }

type dated struct {
	name string
	time time.Time
}

// expired takes the backups oldest first, and returns those that go in the same order.
func (r Retention) expired(backups []dated) []string {
	days, weeks := map[[2]int]bool{}, map[[2]int]bool{}
	opens := func(periods map[[2]int]bool, most, year, number int) bool {
		period := [2]int{year, number}
		if periods[period] || len(periods) >= most {
			return false
		}
		periods[period] = true
		return true
	}
	var expired []string
	for i, b := range slices.Backward(backups) {
		at := b.time.UTC()
		year, week := at.ISOWeek()
		daily, weekly := opens(days, r.Daily, at.Year(), at.YearDay()), opens(weeks, r.Weekly, year, week)
		if len(backups)-i > max(r.Last, 1) && !daily && !weekly {
			expired = append(expired, b.name)
		}
	}
	slices.Reverse(expired)
	return expired
}
