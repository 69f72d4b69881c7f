package devices

import (
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/pkg/devices/modbus"
)

func TestACommandReachesADeviceAtMostOnce(t *testing.T) {
	const atOnce = time.Millisecond
	props := []prop{{50, "writable: true", ""}}
	command := func(only string, react func(access) reaction, want ...string) scenario {
		return scenario{only: only, props: props, react: react, steps: (*rig).command, want: want}
	}
	interrupted := func(by func(*rig)) scenario {
		s := command("", onWrite(reaction{delay: 2500 * time.Millisecond, revertAfter: atOnce}), "sent 1", "!p50 pending", "!p50 expired")
		s.steps = func(r *rig) { r.command(); r.pass(time.Second); r.want("sent 1"); by(r) }
		return s
	}
	runScenarios(t, map[string]scenario{
		"kept":                  command("", nil, "sent 1", "p50 applied", "OK"),
		"confirmed after 1.2 s": command(polled, onWrite(reaction{delay: 1200 * time.Millisecond, revertAfter: atOnce}), "sent 1", "p50 applied", "OK"),
		"confirmed too late":    command(polled, onWrite(reaction{delay: 4 * time.Second, revertAfter: atOnce}), "sent 1", "Fault", "~outcome is unknown"),
		"lost":                  command("", onWrite(reaction{ignore: true}), "sent 1", "p50 unknown"),
		"connection closed":     command("", onWrite(reaction{mute: true, hangUp: true, revertAfter: atOnce}), "sent 1", "p50 unknown"),
		"confirmed by a read":   command("", onWrite(reaction{mute: true}), "sent 1", "p50 applied", "OK"),
		"rejected":              command(polled, onWrite(reaction{refuse: modbus.IllegalValue}), "sent 1", "p50 failed", "Fault"),
		"a gateway times out":   command(anyModbus, onWrite(reaction{refuse: modbus.TargetSilent}), "sent 1", "p50 unknown"),
		"silent device":         command("", onAll(reaction{ignore: true}), "sent 0", "p50 pending", "Silent"),

		"atoll restarts":         interrupted((*rig).restart),
		"the Device changes":     interrupted(func(r *rig) { r.edit(func(o *object) { o.spec.IntervalSeconds = 6 }) }),
		"the model is recreated": interrupted(func(r *rig) { r.service.reconcile(r.t.Context(), r.devices, nil) }),

		"a command goes before the reads of its cycle": {
			only: "tcp", props: append(numbered(20, ""), props[len(props)-1]), want: []string{"sent 1"},
			steps: func(r *rig) {
				r.reactWith(onAll(reaction{delay: 2 * time.Second}))
				r.command()
				r.pass(10 * time.Second)
				r.want("sent 1")
			},
		},
		"a command interrupts a long cycle": {
			only: "tcp", props: append(numbered(20, ""), props...), always: []string{"OK"}, want: []string{"sent 1"},
			steps: func(r *rig) {
				r.reactWith(onAll(reaction{delay: 2 * time.Second}))
				r.pass(7 * time.Second)
				r.command()
				r.pass(10 * time.Second)
				r.want("sent 1")
			},
		},
		"never confirmed": {
			props: props, react: onWrite(reaction{mute: true, revertAfter: atOnce}), want: []string{"sent 1", "p50 unknown", "OK"},
			steps: func(r *rig) { r.command(); r.pass(commandLife) },
		},
		"given under another leader whose clock is ahead": {
			only: "tcp snmp mqtt", props: props, want: []string{"sent 0", "p50 unknown"},
			steps: func(r *rig) {
				r.role = Follower
				r.pass(time.Second)
				r.desire(origin{at: time.Now().Add(30 * time.Second)})
				r.pass(3 * time.Second)
				r.role = Leader
			},
		},
		"a setpoint reverts after 70 s": {
			props: props, react: onWrite(reaction{revertAfter: 70 * time.Second}), want: []string{"sent 10"},
			steps: func(r *rig) {
				r.desire(origin{standing: true})
				r.pass(5 * time.Minute)
				r.always = []string{"~does not keep the value"}
				r.pass(25 * time.Minute)
			},
		},
		"a setpoint holds in the end": {
			only: "tcp", props: props, want: []string{"sent 5", "OK"},
			react: when(func(a access) bool { return a.write && a.nth < 5 }, reaction{revertAfter: 70 * time.Second}),
			steps: func(r *rig) { r.desire(origin{standing: true}); r.pass(70 * time.Minute) },
		},
	})
}

func TestAValueIsItsOwnOrBad(t *testing.T) {
	value := func(only string, sent any, fields, inside, want string) scenario {
		return scenario{only: only, values: map[int]any{1: sent}, props: []prop{{1, fields, inside}}, want: []string{want}}
	}
	rows := map[string]scenario{
		"a version":             value("snmp mqtt", "2.10", "", "", "p1=2.10"),
		"a chip's ID":           value("snmp mqtt", "812E45", "", "", "p1=812E45"),
		"a quoted serial":       value("mqtt", `{"a": "004217"}`, "", "field: a", "p1=004217"),
		"a serial in registers": value(anyModbus, "004217\x009", "", "type: string, length: 4", "p1=004217"),
		"half-filled registers": value(anyModbus, "\x00a\x00b", "", "type: string, length: 4", "p1=ab"),
		"several lines":         value("snmp mqtt", "a\nb\r\n\x00", "", "", "p1=a b"),
		"text with a scale":     value("snmp mqtt", "4.50", "", "scale: 10", "p1=45"),
		"text with a limit":     value("snmp mqtt", "4.50 C", "unit: C, limit: {above: 4}", "", "Alarm"),
		"a word":                value("snmp mqtt", "Open", "states: [{text: open, value: 7}]", "", "p1=7"),
		"an unknown word":       value("snmp mqtt", "ajar", "states: [{text: open, value: 7}]", "", "p1 bad"),
		"binary":                value("snmp mqtt", "\x04", "", "", "p1 bad"),
		"binary in registers":   value(anyModbus, "a\xff", "", "type: string, length: 1", "p1 bad"),
		"a set bit":             value("", 0b0100, "bit: 2", "", "p1=1"),
		"a clear bit":           value("", 0b1011, "bit: 2", "", "p1=0"),
		"the high byte":         value("", 0xee05, "bit: 8, bitCount: 8", "", "p1=238"),
		"a signed byte":         value(anyModbus, 0xee05, "bit: 8, bitCount: 8", "type: int16", "p1=-18"),
		"swapped bytes":         value(anyModbus, 0x2900, "", "byteOrder: lowFirst", "p1=41"),
		"a MIB's bit":           value("snmp", "\x04\x00", "bit: 5", "", "p1=1"),
		"an omitted bit":        value("snmp", "\xff", "bit: 13", "", "p1=0"),
		"octets as a number":    value("snmp", "0", "", "encoding: bigEndian", "p1=48"),
		"reversed octets":       value("snmp", "\x00\x01", "", "encoding: littleEndian", "p1=256"),
		"octets as hex":         value("snmp", "\x00\xab", "", "encoding: hex", "p1=00:ab"),
		"an offset":             value("", 44, "offset: -40", "scale: 0.5", "p1=-18"),
		"an error pattern":      value(anyModbus, 0x8000, "errorValues: [0x8000]", "type: int16", "p1 bad"),
		"an error value":        value("", 32767, "errorValues: [32767]", "scale: 0.1", "p1 bad"),
	}
	own := []string{"!p1=2", "!p1=3", "!p2=1", "!p2=3", "!p3=1", "!p3=2"}
	for _, delays := range [][]time.Duration{
		{1200}, {3100}, {3300}, {5000}, {8000}, {20000}, {3300, 5000}, {5000, 5000}, {8000, 3300}, {3300, 3300, 3300}, {5000, 5000, 5000},
	} {
		rows[fmt.Sprintf("answers take %d ms", delays)] = scenario{
			props: numbered(3, ""), always: own, want: []string{"OK"},
			steps: func(r *rig) {
				left := delays
				r.reactWith(func(access) (late reaction) {
					if len(left) > 0 {
						late.delay, left = left[0]*time.Millisecond, left[1:]
					}
					return late
				})
			},
		}
	}
	rows["a slow device dies"] = scenario{
		props: numbered(20, ""), react: onAll(reaction{delay: time.Second}), want: []string{"OK"},
		steps: func(r *rig) {
			r.reactWith(onAll(reaction{ignore: true}))
			r.pass(15 * time.Second)
			r.want("Silent", "!~=")
			r.set(20, 0)
			r.reactWith(onAll(reaction{delay: time.Second}))
			r.always = []string{"!p20=20"}
		},
	}
	runScenarios(t, rows)
}

func TestOneBadValueCostsOnlyThatValue(t *testing.T) {
	const limit = "limit: {above: 8}"
	props := []prop{{1, limit, ""}, {2, limit, ""}, {3, limit, ""}, {15, limit, ""}, {50, "writable: true", ""}}
	firstThree := func(r reaction) func(access) reaction { return when(func(a access) bool { return a.address <= 3 }, r) }
	alarm, named := []string{"Alarm", "p15=15"}, []string{"p1 bad", "~|p1", "!~no answer", "p50 applied"}
	bad := func(only string, r reaction) scenario {
		return scenario{only: only, props: props, react: firstThree(r), steps: (*rig).command, always: alarm, want: named}
	}
	runScenarios(t, map[string]scenario{
		"ignored":               bad("", reaction{ignore: true}),
		"refused":               bad("", reaction{refuse: modbus.IllegalAddress}),
		"a vendor's exception":  bad(anyModbus, reaction{refuse: 0x80}),
		"a gateway's timeout":   bad(anyModbus, reaction{refuse: modbus.TargetSilent}),
		"closes the connection": bad(polled, reaction{ignore: true, hangUp: true}),

		"ignored, read each second": {only: polled, props: props, spec: "intervalSeconds: 1", react: firstThree(reaction{ignore: true}), always: alarm},
		"ignored, read each hour":   {only: polled, props: props, spec: "intervalSeconds: 3600", react: firstThree(reaction{ignore: true}), always: alarm},

		"ignored for a while": {
			props: props, always: alarm, want: []string{"p1=1"},
			steps: func(r *rig) {
				r.reactWith(when(func(a access) bool { return a.address == 1 }, reaction{ignore: true}))
				r.pass(3 * time.Minute)
				r.want("p1 bad")
				r.reactWith(nil)
				r.pass(10 * time.Second)
			},
		},
		"wrong in the model": {props: []prop{{1, "", "scale: 0"}, {15, limit, ""}}, always: alarm, want: []string{"~not a usable scale"}},
		"nan in the message": {only: "mqtt", props: []prop{{15, limit, "field: b"}}, values: map[int]any{15: `{"a": nan, "b": 15}`}, always: alarm},
		"silent units on the line": {
			only: anyModbus, props: props, always: alarm,
			react: when(func(a access) bool { return a.unit > 1 }, reaction{ignore: true}),
			steps: func(r *rig) {
				for unit := range uint8(8) {
					o, m := *r.devices[0], *r.devices[0].spec.Modbus
					o.Name, o.spec.Modbus, m.Unit = fmt.Sprint("e", unit), &m, new(unit+2)
					r.devices = append(r.devices, &o)
				}
				r.pass(3 * time.Minute)
			},
		},
	})
}

func TestSlowAndLimitedDevicesWork(t *testing.T) {
	props := append(numbered(2, ""), prop{50, "writable: true", ""})
	works := func(only, spec, inside string, react func(access) reaction, want ...string) scenario {
		return scenario{
			only: only, props: props, spec: spec, inside: inside, react: react, steps: (*rig).command,
			always: []string{"p1=1", "p2=2"}, want: append(want, "OK", "p50=1", "executed 1"),
		}
	}
	lacks := func(function byte, r reaction) func(access) reaction {
		return when(func(a access) bool { return a.function == function }, r)
	}
	ignores := func(applies func(access) bool) func(access) reaction { return when(applies, reaction{ignore: true}) }
	writeOnly := append(numbered(1, ""), prop{50, "writable: true, writeOnly: true", ""})
	runScenarios(t, map[string]scenario{
		"answers after 1.3 s": works("", "", "", onAll(reaction{delay: 1300 * time.Millisecond})),
		"answers after 5 s":   works(polled, "timeoutSeconds: 10", "", onAll(reaction{delay: 5 * time.Second})),
		"warms up":            works("tcp", "", "", ignores(func(a access) bool { return a.connected < time.Second/2 }), "dials 1"),
		"warms up for long":   works(anyModbus, "", "connectDelaySeconds: 12", ignores(func(a access) bool { return a.connected < 11*time.Second })),
		"needs pauses":        works(polled, "pauseMilliseconds: 300", "", ignores(func(a access) bool { return a.idle < time.Second/4 })),
		"loses requests":      works("", "", "", ignores(func(a access) bool { return a.address == 1 && a.nth%4 == 0 })),
		"is often busy":       works(anyModbus, "", "", when(func(a access) bool { return a.nth%2 == 1 }, reaction{refuse: modbus.Busy})),
		"closes connections":  works("tcp", "", "", when(func(a access) bool { return a.address == 1 }, reaction{hangUp: true})),
		"has one connection":  works(anyModbus, "", "disconnect: true", nil, "!dials 1"),
		"refuses function 6":  works(anyModbus, "", "", lacks(6, reaction{refuse: modbus.IllegalFunction})),
		"ignores function 6":  works(anyModbus, "", "writeMultiple: true", lacks(6, reaction{ignore: true})),
		"ignores function 16": works(anyModbus, "", "", lacks(16, reaction{ignore: true})),

		"has many slow values": {props: numbered(30, ""), react: onAll(reaction{delay: 1300 * time.Millisecond}), always: []string{"OK"}},
		"serves only a block": {
			only: anyModbus, props: numbered(30, "block: {start: 0, count: 40}"), always: []string{"OK", "p1=1", "p30=30"},
			react: ignores(func(a access) bool { return a.address != 0 || a.idle < time.Second }),
		},
		"has a write-only command": {
			props: writeOnly, react: ignores(func(a access) bool { return a.address == 50 && !a.write }),
			steps: (*rig).command, always: []string{"OK"}, want: []string{"executed 1", "!p50 pending"},
		},
		"has a write-only value in Git": {
			props: writeOnly, steps: func(r *rig) { r.desire(origin{standing: true}) }, want: []string{"sent 0", "p50 refused", "~only commands"},
		},
		"takes words in JSON": {
			only: "mqtt", values: map[int]any{50: `{"state": "OFF"}`}, steps: (*rig).command,
			props: []prop{{50, "writable: true, states: [{text: 'ON', value: 1}]", `field: state, commandPayload: '{"state":"{value}"}'`}},
			want:  []string{`set/d/50 {"state":"ON"}`, "p50 applied"},
		},
	})
}

func TestAMissingSecretIsNotSilence(t *testing.T) {
	runScenarios(t, map[string]scenario{"misspelt": {
		only: "snmp", props: numbered(1, ""), always: []string{"Fault", "~Secret kube-system/typo", "!~no answer"},
		steps: func(r *rig) {
			r.edit(func(o *object) { o.spec.SNMP = &device.SNMP{Address: "127.0.0.1", Secret: "typo"} })
		},
	}})
}
