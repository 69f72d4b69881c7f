package window_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/window"
	"github.com/atollhq/atoll/internal/checktest"
)

func calendar(t *testing.T, zone string, rules ...wire.Window) *window.Calendar {
	t.Helper()
	c, err := window.New(&wire.Schedule{TimeZone: zone, Windows: rules})
	checktest.NoError(t, err)
	return c
}

func instant(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04Z07:00", text)
	checktest.NoError(t, err)
	return at
}

func TestNextOpenAndClose(t *testing.T) {
	night := wire.Window{From: "02:00", To: "04:00"}
	for _, row := range []struct {
		name, zone          string
		rules               []wire.Window
		from, opens, closes string
	}{
		{"the next night", "America/Chicago", []wire.Window{night},
			"2027-01-05 12:00-06:00", "2027-01-06 02:00-06:00", "2027-01-06 04:00-06:00"},
		{"the end is exclusive", "", []wire.Window{night},
			"2027-01-05 04:00Z", "2027-01-06 02:00Z", "2027-01-06 04:00Z"},
		{"an offset of 45 minutes", "Asia/Kathmandu", []wire.Window{night},
			"2027-01-05 12:00Z", "2027-01-05 20:15Z", "2027-01-05 22:15Z"},
		{"past midnight, by the day on which it begins", "Europe/Berlin", []wire.Window{{Days: []string{"Sat"}, From: "22:00", To: "05:00"}},
			"2027-01-09 01:00+01:00", "2027-01-09 22:00+01:00", "2027-01-10 05:00+01:00"},
		{"the last day runs past midnight", "", []wire.Window{{From: "22:00", To: "05:00", LastDay: "2027-01-05"}},
			"2027-01-06 01:00Z", "2027-01-06 01:00Z", "2027-01-06 05:00Z"},
		{"a skipped hour shortens it", "Europe/Berlin", []wire.Window{night},
			"2027-03-27 12:00+01:00", "2027-03-28 03:00+02:00", "2027-03-28 04:00+02:00"},
		{"a skipped hour swallows it", "Europe/Berlin", []wire.Window{{From: "02:15", To: "02:45"}},
			"2027-03-27 12:00+01:00", "2027-03-29 02:15+02:00", "2027-03-29 02:45+02:00"},
		{"a repeated hour lengthens it", "Europe/Berlin", []wire.Window{night},
			"2027-10-30 12:00+02:00", "2027-10-31 02:00+02:00", "2027-10-31 04:00+01:00"},
		{"a repeated hour opens it again", "Europe/Berlin", []wire.Window{{From: "02:15", To: "02:45"}},
			"2027-10-31 02:50+02:00", "2027-10-31 02:15+01:00", "2027-10-31 02:45+01:00"},
		{"a day without a midnight", "America/Havana", []wire.Window{{Days: []string{"Sun"}}},
			"2027-03-13 12:00-05:00", "2027-03-14 01:00-04:00", "2027-03-15 00:00-04:00"},
		{"a freeze wins", "Asia/Tokyo", []wire.Window{night, {Freeze: true, FirstDay: "2026-12-20", LastDay: "2027-01-02"}},
			"2026-12-20 02:30+09:00", "2027-01-03 02:00+09:00", "2027-01-03 04:00+09:00"},
		{"a freeze without windows", "", []wire.Window{{Freeze: true, From: "11:00", To: "14:00"}},
			"2027-01-05 12:00Z", "2027-01-05 14:00Z", "2027-01-06 11:00Z"},
		{"windows that touch", "", []wire.Window{night, {From: "04:00", To: "05:00"}},
			"2027-01-05 00:00Z", "2027-01-05 02:00Z", "2027-01-05 05:00Z"},
		{"a clock that was reset", "America/Chicago", []wire.Window{night},
			"1970-01-01 00:00Z", "1970-01-01 02:00-06:00", "1970-01-01 04:00-06:00"},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := calendar(t, row.zone, row.rules...)
			opens, _ := c.NextOpen(instant(t, row.from))
			closes, _ := c.NextClose(opens)
			if !opens.Equal(instant(t, row.opens)) || !closes.Equal(instant(t, row.closes)) {
				t.Errorf("open from %s to %s", opens.In(c.Location()), closes.In(c.Location()))
			}
		})
	}
}

func TestNeverAndAlways(t *testing.T) {
	now := instant(t, "2027-01-05 03:00Z")
	ended := calendar(t, "Europe/Berlin", wire.Window{From: "02:00", To: "06:00", LastDay: "2026-01-01"})
	if at, ok := ended.NextOpen(now); ok || ended.At(now).Reason != wire.WaitWindow {
		t.Errorf("a window that has ended opens at %s", at)
	}
	var none *window.Calendar
	if _, closes := none.NextClose(now); closes || !none.At(now).Open {
		t.Error("a site without a schedule is not always open")
	}
}

// Around the changes of daylight saving, At agrees with the clock's text, and NextOpen with a search minute by minute.
func TestAgreesWithTheWallClock(t *testing.T) {
	chance := rand.New(rand.NewPCG(1, 2))
	clock := func() string { return time.Unix(int64(chance.IntN(96))*900, 0).UTC().Format("15:04") }
	for _, zone := range []string{"Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Pacific/Chatham", "Africa/Casablanca"} {
		for range 100 {
			rule := wire.Window{From: clock(), To: clock()}
			c := calendar(t, zone, rule)
			_, jump := time.Date(2027, time.Month(1+chance.IntN(12)), 1, 0, 0, 0, 0, c.Location()).ZoneBounds()
			start := jump.Add(-time.Duration(chance.IntN(24*60)) * time.Minute)
			inside := func(at time.Time) bool {
				shown := at.In(c.Location()).Format("15:04")
				if rule.From < rule.To {
					return rule.From <= shown && shown < rule.To
				}
				return shown >= rule.From || shown < rule.To
			}
			want := start
			for ; !inside(want); want = want.Add(time.Minute) {
				if c.At(want).Open {
					t.Fatalf("%s, %+v: open at %s", zone, rule, want)
				}
			}
			if got, _ := c.NextOpen(start); !got.Equal(want) {
				t.Fatalf("%s, %+v, from %s: opens at %s, want %s", zone, rule, start, got, want)
			}
		}
	}
}

func TestBadSchedules(t *testing.T) {
	for want, s := range map[string]wire.Schedule{
		`unknown time zone "Mars/Base"`: {TimeZone: "Mars/Base"},
		`unknown time zone "Local"`:     {TimeZone: "Local"},
		`unknown day "Monday"`:          {Windows: []wire.Window{{Days: []string{"Monday"}}}},
		`to: "24:00" is not a time`:     {Windows: []wire.Window{{To: "24:00"}}},
		`"2027-02-30" is not a date`:    {Windows: []wire.Window{{FirstDay: "2027-02-30"}}},
		"is before firstDay":            {Windows: []wire.Window{{FirstDay: "2027-02-02", LastDay: "2027-02-01"}}},
	} {
		if _, err := window.New(&s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func FuzzCalendar(f *testing.F) {
	f.Add("Europe/Berlin", "Sun", "22:00", "2:30", "2027-01-01", "", int64(1800000000))
	f.Fuzz(func(t *testing.T, zone, day, from, to, first, last string, second int64) {
		c, err := window.New(&wire.Schedule{TimeZone: zone, Windows: []wire.Window{{Days: []string{day}, From: from, To: to, FirstDay: first, LastDay: last}}})
		if err != nil {
			return
		}
		now := time.Unix(second%(1<<36), 0)
		if at, ok := c.NextOpen(now); ok && (at.Before(now) || !c.At(at).Open) {
			t.Errorf("from %s it opens at %s", now, at)
		}
	})
}
