package channel

import (
	"testing"
	"time"
)

// modelUplink delivers a download frame by frame in made-up time. Its queue has no limit.
type modelUplink struct {
	roundTrip time.Duration
	window    *window
	now       time.Time
	earliest  []time.Time // at which each granted frame can arrive
}

func newModelUplink(roundTrip time.Duration, budget *Budget) *modelUplink {
	u := &modelUplink{roundTrip: roundTrip, now: time.Now(), window: newWindow(&pathEstimate{roundTrip: 3 * roundTrip})}
	u.window.opened = u.now
	if budget != nil {
		u.window.startDownload(budget, u.now)
	}
	u.grant()
	return u
}

func (u *modelUplink) grant() {
	for len(u.earliest) < u.window.unreadBytes/frameBytes {
		u.earliest = append(u.earliest, u.now.Add(u.roundTrip))
	}
}

// run returns the share of the uplink that was used, and the most bytes that were granted and unread.
func (u *modelUplink) run(megabits int, length time.Duration) (share float64, mostBytes int) {
	perFrame := frameBytes * 8 * time.Microsecond / time.Duration(megabits)
	for end := u.now.Add(length); u.now.Before(end); share += float64(perFrame) / float64(length) {
		u.now = u.now.Add(max(0, u.earliest[0].Sub(u.now)) + perFrame)
		u.earliest = u.earliest[1:]
		u.window.read(frameBytes, u.now)
		u.grant()
		mostBytes = max(mostBytes, u.window.unreadBytes)
	}
	return share, mostBytes
}

func TestWindowFitsTheUplink(t *testing.T) {
	limited := new(Budget)
	limited.Set(1 << 30)
	for _, row := range []struct {
		name                string
		budget              *Budget
		megabits, roundTrip int
		leastShare          float64
		mostBytes           int
	}{
		{"fast and distant", new(Budget), 100, 100, 0.95, 2_300_000},
		{"a satellite", new(Budget), 20, 600, 0.85, 2_800_000},
		{"fast and near", new(Budget), 100, 5, 0.99, windowBytes},
		{"slow", new(Budget), 2, 100, 0.99, windowBytes},
		{"beyond the limit", new(Budget), 1000, 100, 0.3, maxWindowBytes},
		{"with a budget", limited, 100, 100, 0.15, windowBytes},
		{"no download", nil, 100, 100, 0.15, windowBytes},
	} {
		share, most := newModelUplink(time.Duration(row.roundTrip)*time.Millisecond, row.budget).run(row.megabits, time.Minute)
		if share < row.leastShare || most > row.mostBytes {
			t.Errorf("%s: uses %.2f of the uplink, with up to %d bytes in flight", row.name, share, most)
		}
	}
}

func TestWindowShrinks(t *testing.T) {
	for name, change := range map[string]func(*modelUplink){
		"the uplink slows down": func(u *modelUplink) { u.run(2, 2*time.Second) },
		"a budget is set":       func(u *modelUplink) { u.window.budget.Set(1000); u.run(100, time.Millisecond) },
		"the next download comes later": func(u *modelUplink) {
			u.window = newWindow(u.window.path)
			u.window.startDownload(new(Budget), u.now.Add(time.Minute))
		},
	} {
		u := newModelUplink(100*time.Millisecond, new(Budget))
		u.run(100, 5*time.Second)
		if newWindow(u.window.path).startDownload(new(Budget), u.now) < 1<<20 {
			t.Error("the next range starts slowly")
		}
		change(u)
		if u.window.sizeBytes != windowBytes {
			t.Errorf("%s: the window stays at %d bytes", name, u.window.sizeBytes)
		}
	}
}
