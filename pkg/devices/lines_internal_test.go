package devices

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/devices/modbus"
)

func TestAnEchoConfirmsNoWrite(t *testing.T) {
	rows := map[string]scenario{}
	for kind, fields := range map[string]string{"readable": "writable: true", "write-only": "writable: true, writeOnly: true"} {
		row := func(react func(access) reaction, want string) scenario {
			return scenario{
				only: "rtu ascii", props: []prop{{1, "", ""}, {50, fields, ""}}, echo: true, react: react,
				steps: (*rig).command, want: []string{"sent 1", want},
			}
		}
		rows[kind+", refused"] = row(onWrite(reaction{refuse: modbus.IllegalValue}), "p50 failed")
		rows[kind+", lost"] = row(onWrite(reaction{ignore: true}), "p50 unknown")
		rows[kind+", confirmed"] = row(onWrite(reaction{revertAfter: time.Millisecond}), "p50 applied")
	}
	runScenarios(t, rows)
}

func TestADeviceGetsThePauseThatItNeeds(t *testing.T) {
	needs := func(pause time.Duration) func(access) reaction {
		return when(func(a access) bool { return a.idle < pause }, reaction{ignore: true})
	}
	works := func(pause time.Duration, readOnly int) scenario {
		return scenario{
			only: polled, props: append(numbered(readOnly, ""), prop{50, "writable: true", ""}), react: needs(pause),
			steps: (*rig).command, always: []string{"OK"}, want: []string{"sent 1", "p50=1"},
		}
	}
	runScenarios(t, map[string]scenario{
		"100 ms":               works(100*time.Millisecond, 1),
		"100 ms, many values":  works(100*time.Millisecond, 30),
		"450 ms":               works(450*time.Millisecond, 2),
		"only before a write":  works(450*time.Millisecond, 0),
		"more than is learned": {only: polled, props: numbered(6, ""), react: needs(time.Second), want: []string{"~pauseMilliseconds"}},
	})
}

func TestOtherMissesLeaveNoPause(t *testing.T) {
	for name, misses := range map[string]func(cycle int) bool{
		"an ignored property": func(int) bool { return true },
		"lost packets":        func(cycle int) bool { return cycle%3 != 0 },
	} {
		synctest.Test(t, func(t *testing.T) {
			var c pacer
			for cycle := range 30 {
				time.Sleep(5 * time.Second)
				_ = c.read(1, "first", 0, func(time.Duration) (time.Time, error) { return time.Now(), nil })
				_ = c.read(1, "second", 0, func(pause time.Duration) (time.Time, error) {
					if cycle > 5 && pause > 0 {
						t.Fatalf("%s: cycle %d pauses for %s", name, cycle, pause)
					}
					if misses(cycle) {
						return time.Time{}, errors.New("timeout")
					}
					return time.Now(), nil
				})
			}
		})
	}
}
