package timesync_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/host/timesync"
)

const (
	sec  = time.Second
	hour = time.Hour
	days = 24 * hour
	year = 365 * days
)

var (
	built = time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC)
	today = time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)
)

func TestJudge(t *testing.T) {
	at1970, at2099 := time.Unix(100, 0), time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
	// says is a source whose clock shows this, asked by a machine whose clock is at local.
	says := func(name string, local, shows time.Time) timesync.Sample {
		x := timesync.Sample{Source: name, Offset: shows.Sub(local), Bound: 50 * time.Millisecond}
		switch name[0] {
		case 'n':
			x.NTP = true
		case 'k':
			x.Kept = true
		case 'm':
			x.Member = true
		}
		return x
	}
	from := func(local time.Time, samples ...any) (out []timesync.Sample) {
		for i := 0; i < len(samples); i += 2 {
			out = append(out, says(samples[i].(string), local, samples[i+1].(time.Time)))
		}
		return out
	}
	for _, row := range []struct {
		name    string
		local   timesync.Local
		samples []timesync.Sample
		action  timesync.Action
		agree   string
	}{
		{"nobody to ask", timesync.Local{Now: at1970}, nil, timesync.Leave, ""},
		{"right", timesync.Local{Now: today}, from(today, "ntp", today, "kept", today), timesync.Leave, "kept ntp"},
		{"1970, an NTP server", timesync.Local{Now: at1970}, from(at1970, "ntp", today), timesync.Step, "ntp"},
		{"1970, one node that is kept", timesync.Local{Now: at1970}, from(at1970, "kept", today), timesync.Step, "kept"},
		{"1970, one node that nothing keeps", timesync.Local{Now: at1970}, from(at1970, "peer", today), timesync.Step, "peer"},
		{"1970, one other is right and one is at 1970 too", timesync.Local{Now: at1970}, from(at1970, "peer", today, "qeer", at1970), timesync.Step, "peer"},
		{"all boxes at 1970", timesync.Local{Now: at1970}, from(at1970, "peer", at1970, "qeer", at1970), timesync.Leave, ""},
		{"2099, two nodes that nothing keeps", timesync.Local{Now: at2099}, from(at2099, "peer", today, "qeer", today.Add(3*time.Minute)), timesync.Step, "peer qeer"},
		{"2099, two nodes that contradict", timesync.Local{Now: at2099}, from(at2099, "peer", today, "qeer", today.Add(90*days)), timesync.Tell, ""},
		{"right, the others are at 1970", timesync.Local{Now: today}, from(today, "peer", at1970, "qeer", at1970), timesync.Leave, ""},
		{"possible but two years off, an NTP server", timesync.Local{Now: today.Add(2 * year)}, from(today.Add(2*year), "ntp", today), timesync.Step, "ntp"},
		{"possible, one node alone is not enough", timesync.Local{Now: today.Add(2 * year)}, from(today.Add(2*year), "kept", today), timesync.Tell, "kept"},
		{"possible, two kept nodes are", timesync.Local{Now: today.Add(2 * year)}, from(today.Add(2*year), "kept", today, "kopt", today), timesync.Step, "kept kopt"},
		{"possible, unkept nodes are not", timesync.Local{Now: today.Add(2 * year)}, from(today.Add(2*year), "peer", today, "qeer", today), timesync.Tell, "peer qeer"},
		{"the host keeps it: hands off", timesync.Local{Now: at1970, Synchronised: true}, from(at1970, "ntp", today, "kept", today), timesync.Tell, "kept ntp"},
		{"an hour off, an NTP server", timesync.Local{Now: today.Add(hour)}, from(today.Add(hour), "ntp", today), timesync.Step, "ntp"},
		{"an hour off, one node that is kept", timesync.Local{Now: today.Add(hour)}, from(today.Add(hour), "kept", today), timesync.Step, "kept"},
		{"a second off", timesync.Local{Now: today.Add(sec)}, from(today.Add(sec), "ntp", today), timesync.Slew, "ntp"},
		{"a second off, and the host keeps it", timesync.Local{Now: today.Add(sec), Synchronised: true}, from(today.Add(sec), "ntp", today), timesync.Leave, "ntp"},
		{"a minute off, and the host keeps it", timesync.Local{Now: today.Add(time.Minute), Synchronised: true}, from(today.Add(time.Minute), "ntp", today), timesync.Tell, "ntp"},
		{"nothing is kept, and this clock is an hour ahead", timesync.Local{Now: today.Add(hour)}, from(today.Add(hour), "peer", today, "qeer", today.Add(sec)), timesync.Step, "peer qeer"},
		{"nothing is kept, and another one is an hour ahead", timesync.Local{Now: today}, from(today, "peer", today.Add(hour), "qeer", today), timesync.Leave, "qeer"},
		{"nothing is kept, and all are apart: the one in the middle", timesync.Local{Now: today}, from(today, "peer", today.Add(hour), "qeer", today.Add(-hour)), timesync.Leave, ""},
		{"nothing is kept, and all are apart: one that is not in the middle", timesync.Local{Now: today}, from(today, "peer", today.Add(hour), "qeer", today.Add(2*hour)), timesync.Step, "peer"},
		{"two that nobody keeps, a minute apart: the one behind", timesync.Local{Now: today}, from(today, "peer", today.Add(time.Minute)), timesync.Step, "peer"},
		{"two that nobody keeps, a minute apart: the one ahead", timesync.Local{Now: today}, from(today, "peer", today.Add(-time.Minute)), timesync.Leave, "peer"},
		{"two that nobody keeps, far apart", timesync.Local{Now: today.Add(20 * time.Minute)}, from(today.Add(20*time.Minute), "peer", today), timesync.Tell, ""},
		{"a box that is new to a site", timesync.Local{Now: today.Add(3 * days), Blank: true}, from(today.Add(3*days), "member", today, "peer", today.Add(3*days)), timesync.Step, "member"},
		{"a new box among new ones", timesync.Local{Now: today, Blank: true}, from(today, "peer", today.Add(hour), "qeer", today), timesync.Leave, "qeer"},
		{"a wrong NTP server against two kept nodes", timesync.Local{Now: today}, from(today, "ntp", today.Add(5*year), "kept", today, "kopt", today), timesync.Leave, "kept kopt"},
		{"two NTP servers that contradict", timesync.Local{Now: at1970}, from(at1970, "ntp", today, "ntq", today.Add(5*year)), timesync.Tell, ""},
		{"an NTP server in 1970 is no server", timesync.Local{Now: today}, from(today, "ntp", at1970), timesync.Leave, ""},
	} {
		row.local.Built = built
		v := timesync.DefaultSettings().Judge(row.local, row.samples)
		if v.Action != row.action || strings.Join(v.Agree, " ") != row.agree {
			t.Errorf("%s: %s by %v, want %s by %s (%s)", row.name, v.Action, v.Agree, row.action, row.agree, v.Why)
		}
		if (v.Action == timesync.Tell || v.Action == timesync.Step) && v.Why == "" {
			t.Errorf("%s: no reason is given", row.name)
		}
		if len(v.Agree)+len(v.Disagree) != len(row.samples) {
			t.Errorf("%s: %v agree and %v do not, of %d", row.name, v.Agree, v.Disagree, len(row.samples))
		}
	}
}

func TestEstimate(t *testing.T) {
	sample := func(name string, offset, bound time.Duration) timesync.Sample {
		return timesync.Sample{Source: name, Offset: offset, Bound: bound, NTP: true}
	}
	// The example of Marzullo's algorithm as it is told everywhere: 10±2, 12±1, 11±1 is 11.5±0.5.
	v := timesync.DefaultSettings().Judge(timesync.Local{Now: today, Built: built}, []timesync.Sample{sample("a", 10*sec, 2*sec), sample("b", 12*sec, sec), sample("c", 11*sec, sec)})
	if !v.Known || v.Offset != 11500*time.Millisecond || v.Bound != 500*time.Millisecond || len(v.Agree) != 3 {
		t.Errorf("%+v", v)
	}
	v = timesync.DefaultSettings().Judge(timesync.Local{Now: today, Built: built}, []timesync.Sample{sample("a", 10*sec, 2*sec), sample("b", 12*sec, sec), sample("c", 14500*time.Millisecond, sec)})
	if !v.Known || v.Offset != 11500*time.Millisecond || v.Bound != 500*time.Millisecond || strings.Join(v.Disagree, "") != "c" {
		t.Errorf("%+v", v)
	}
}
