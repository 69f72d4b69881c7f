package device_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/contract/device"
)

func parse[T any](t *testing.T, text string) (v T) {
	t.Helper()
	data, err := yaml.YAMLToJSON([]byte(text))
	if err == nil {
		err = json.Unmarshal(data, &v)
	}
	if err != nil {
		t.Fatal(text, err)
	}
	return v
}

func TestRaw(t *testing.T) {
	const setpoint = `minimum: -25, maximum: 8, modbus: {holding: 21, type: int16, scale: "0.1"}`
	for _, row := range []struct{ property, desired, want string }{
		{setpoint, `"4"`, "40"},
		{setpoint, `-18.5`, "-185"},
		{setpoint, `8`, "80"},
		{setpoint, `"8.0000000000000000001"`, "out of range"},
		{setpoint, `-25.1`, "out of range"},
		{setpoint, `4.05`, "not a multiple of 0.1"},
		{setpoint, `"4,5"`, "not a number"},
		{setpoint, `"4 °C"`, "not a number"},
		{setpoint, `"1/2"`, "not a number"},
		{setpoint, `"1e999999"`, "not a number"},
		{setpoint, `""`, "not a number"},
		{setpoint, `null`, "not a number"},
		{`modbus: {holding: 0}`, `"010"`, "10"},
		{`modbus: {holding: 0}`, `65535`, "65535"},
		{`modbus: {holding: 0}`, `65536`, "does not fit"},
		{`modbus: {holding: 0}`, `-1`, "does not fit"},
		{`modbus: {holding: 0, type: int16}`, `-32768`, "-32768"},
		{`modbus: {holding: 0, type: int16}`, `32768`, "does not fit"},
		{`modbus: {holding: 0, type: int16}`, `-32769`, "does not fit"},
		{`modbus: {holding: 0, type: uint64}`, `"18446744073709551615"`, "18446744073709551615"},
		{`modbus: {holding: 0, type: float32}`, `-0.25`, "-0.25"},
		{`modbus: {holding: 0, type: float32}`, `"1e39"`, "does not fit"},
		{`modbus: {coil: 0}`, `true`, "1"},
		{`modbus: {coil: 0}`, `2`, "does not fit"},
		{`snmp: {oid: "1.3", scale: 10}`, `15`, "not a multiple of 10"},
		{`offset: -40, modbus: {holding: 0, scale: 0.5}`, `-18`, "44"},
		{`states: [{text: open, value: 1}], mqtt: {}`, `2`, "not a state"},
		{`mqtt: {commandTopic: set}`, `21.5`, "21.5"},
	} {
		raw, problem := parse[device.Property](t, "{name: p, writable: true, "+row.property+"}").Raw(parse[device.Number](t, row.desired))
		if (problem != nil && !strings.Contains(problem.Text, row.want)) || (problem == nil && device.Format(raw) != row.want) {
			t.Errorf("%s for %s: got %v, %v; want %s", row.desired, row.property, raw, problem, row.want)
		}
	}
}

func wantProblem(t *testing.T, input string, problems []device.Problem, want string) {
	t.Helper()
	got := ""
	for _, p := range problems {
		got += fmt.Sprintf("%s: %s\n", strings.Join(p.Path, "."), p.Text)
	}
	if !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("%s: got %q, want %q", input, got, want)
	}
}

func TestValidateModel(t *testing.T) {
	for property, want := range map[string]string{
		`modbus: {input: 65534, type: float32, wordOrder: lowFirst, scale: -0.5}, limit: {below: 1, above: 8, for: 10m}`: "",

		`unit: C`:                                       "exactly one of modbus",
		`modbus: {holding: 1, input: 1}`:                "exactly one of holding",
		`modbus: {holding: 1, scale: 0}`:                "properties.0.modbus.scale",
		`snmp: {oid: "1.3", scale: "0,1"}`:              "properties.0.snmp.scale",
		`modbus: {input: 1}, writable: true`:            "cannot write",
		`modbus: {coil: 1, scale: 2}`:                   "a bit has no",
		`modbus: {holding: 1, wordOrder: lowFirst}`:     "no word order",
		`modbus: {holding: 65535, type: int32}`:         "beyond register",
		`modbus: {holding: 1}, minimum: 8, maximum: -2`: "minimum 8 is greater",
		`modbus: {holding: 1}, maximum: ""`:             "properties.0.maximum",
		`modbus: {holding: 1}, limit: {for: 1m}`:        "no bound",
		`mqtt: {}, limit: {above: 8, for: ten}`:         "limit.for",
		`mqtt: {}, maximum: 8, limit: {above: 8}`:       "never raise an alarm",
		`mqtt: {}, minimum: 2, limit: {below: 1}`:       "never raise an alarm",
		`mqtt: {}, maximum: 9, limit: {above: 8}`:       "",
		`modbus: {holding: 1}, limit: {below: -25}`:     "needs negative readings",
		`mqtt: {}, writable: true`:                      "commandTopic",

		`mqtt: {}, offset: x`:                                "properties.0.offset",
		`mqtt: {}, errorValues: [1, x]`:                      "errorValues.1",
		`mqtt: {}, states: [{text: a, value: b}]`:            "states.0.value",
		`modbus: {input: 1}, errorValues: [3276.7]`:          "cannot hold",
		`modbus: {input: 1}, bit: 3, limit: {above: 1}`:      "never pass",
		`modbus: {input: 1}, bit: 3, limit: {above: 0}`:      "",
		`mqtt: {}, bitCount: 2`:                              "needs bit",
		`mqtt: {commandPayload: x}`:                          "for writable",
		`modbus: {input: 1}, bit: 16`:                        "no such bit",
		`modbus: {holding: 1}, bit: 1, writable: true`:       "neighbours",
		`modbus: {input: 1, type: string}`:                   "go together",
		`modbus: {input: 9, block: {start: 0, count: 9}}`:    "outside the block",
		`modbus: {input: 9, block: {start: 0, count: 126}}`:  "at most 125",
		`modbus: {coil: 1}, writable: true, writeOnly: true`: "no property can be read",
	} {
		wantProblem(t, property, parse[device.Model](t, "properties: [{name: p, "+property+"}]").Validate(), want)
	}
}

func TestValidateDevice(t *testing.T) {
	model := parse[device.Model](t, "properties: [{name: t, modbus: {holding: 1}}]")
	for fields, want := range map[string]string{
		`modbus: {address: a, unit: 0}, limits: {t: {above: 1}}`: "",
		`modbus: {serial: {port: /dev/serial/by-id/x}}`:          "",
		`modbus: {serial: {port: /dev/ttyS0}}`:                   "several nodes",
		`modbus: {serial: {port: /dev/ttyS0, node: a}, unit: 0}`: "1 to 247",
		`modbus: {unit: 1}`:                                "exactly one of address",
		`modbus: {address: a}, mqtt: {topic: a}`:           "exactly one of modbus",
		`snmp: {version: v2c, authProtocol: SHA}`:          "for SNMP v3",
		`mqtt: {topic: a}`:                                 "reads t by modbus",
		`modbus: {address: a}, desired: {t: 1}`:            "desired.t: t is not writable",
		`modbus: {address: a}, desired: {u: 1}`:            `desired.u: model m has no property "u"`,
		`modbus: {address: a}, limits: {t: {above: -15}}`:  "limits.t: the limit needs negative readings",
		`modbus: {address: a}, limits: {t: {above: warm}}`: "limits.t.above",

		`modbus: {address: "[fd00::1]:502"}`:          "",
		`modbus: {address: 3com.example}`:             "",
		`modbus: {address: "[fd00:::1]"}`:             "not an IP address",
		`snmp: {address: "10.4.21:161"}`:              "snmp.address",
		`snmp: {version: v1, context: a}`:             "for SNMP v3",
		`mqtt: {}, timeoutSeconds: 1`:                 "not polled",
		`modbus: {address: a, framing: rtu, unit: 0}`: "every device",
		`modbus: {serial: {node: a, dataBits: 7}}`:    "8 data bits",
	} {
		spec := parse[device.Spec](t, "{model: m, "+fields+"}")
		wantProblem(t, fields, append(spec.Validate(), spec.Check(model)...), want)
	}
}

func FuzzDesiredValuesStayInRange(f *testing.F) {
	for _, seed := range []string{"4", "-25", "8.1", "1e1", ".5", "0x10"} {
		f.Add(seed)
	}
	p := device.Property{Writable: true, Minimum: "-25", Maximum: "8", Modbus: &device.Register{Holding: new(uint16), Type: "int16", Scale: "0.1"}}
	f.Fuzz(func(t *testing.T, text string) {
		if raw, problem := p.Raw(device.Number(text)); problem == nil && (!raw.IsInt() || raw.Num().Int64() < -250 || raw.Num().Int64() > 80) {
			t.Errorf("%q is sent as %s", text, raw)
		}
	})
}
