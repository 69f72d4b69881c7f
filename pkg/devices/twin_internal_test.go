package devices

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/internal/contract/device"
)

const fridgeModel = `{apiVersion: atoll.dev/v1, kind: DeviceModel, metadata: {name: fridge}, spec: {properties: [
  {name: temperature, unit: °C, minimum: -50, limit: {above: 8, for: 10m}, modbus: {holding: 20, type: int16, scale: "0.1"}},
  {name: setpoint, writable: true, minimum: -25, maximum: 8, modbus: {holding: 21, type: int16, scale: "0.1"}}]}}`

func parse(t *testing.T, text string) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{}
	data, err := yaml.YAMLToJSON([]byte(text))
	if err = errors.Join(err, u.UnmarshalJSON(data)); err != nil {
		t.Fatal(err)
	}
	return u
}

// fridge returns a Device whose setpoint a field manager has set at a time.
func fridge(t *testing.T, address, setpoint, manager string, at time.Time) *unstructured.Unstructured {
	u := parse(t, fmt.Sprintf(`{apiVersion: atoll.dev/v1, kind: Device, metadata: {name: fridge-1, uid: u},
  spec: {model: fridge, intervalSeconds: 1, modbus: {address: %q}, desired: {setpoint: %q}}}`, address, setpoint))
	u.SetManagedFields([]metav1.ManagedFieldsEntry{{
		Manager: manager, Time: &metav1.Time{Time: at}, FieldsV1: metav1.NewFieldsV1(`{"f:spec":{"f:desired":{".":{},"f:setpoint":{}}}}`),
	}})
	return u
}

// bench runs a twin by a clock of its own.
type bench struct {
	t *testing.T
	*twin
	model      *object
	began, now time.Time
}

func newBench(t *testing.T, setpoint, manager string) *bench {
	b := &bench{t: t, began: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	b.now, b.model = b.began, b.object(parse(t, fridgeModel))
	b.twin = newTwin(b.planWith(setpoint, manager), Status{}, b.now)
	return b
}

func (b *bench) object(u *unstructured.Unstructured) *object {
	compacted, err := compact(u)
	o, ok := compacted.(*object)
	if err != nil || !ok {
		b.t.Fatal(err)
	}
	return o
}

func (b *bench) planWith(setpoint, manager string) *plan {
	return newPlan(b.object(fridge(b.t, "a", setpoint, manager, b.now)), b.model)
}

// read lets time pass and has the device answer. It returns the number of writes, which all succeed.
func (b *bench) read(after time.Duration, temperature, setpoint string) int {
	b.now = b.now.Add(after)
	b.observe(b.plan, b.plan.properties[0], sample{value: temperature, at: b.now})
	b.observe(b.plan, b.plan.properties[1], sample{value: setpoint, at: b.now})
	b.expire(b.began.Add(-time.Second), b.now)
	due := b.due(b.plan, b.now)
	for _, c := range due {
		b.wrote(c, Applied, b.send(c, b.now), b.now)
	}
	return len(due)
}

func (b *bench) takeOver() { b.twin = newTwin(b.plan, b.view("", b.now).Status, b.now) }

func (b *bench) want(state State, value string, quality Quality) Twin {
	b.t.Helper()
	v := b.view("n1", b.now)
	if r := v.Reported["temperature"]; v.State != state || r.Value != value || r.Quality != quality {
		b.t.Fatalf("got %+v, want %s with %s %s", v, state, quality, value)
	}
	return v
}

func TestSilenceFreezesTheValue(t *testing.T) {
	b := newBench(t, "4", "atoll-fleet")
	b.want(Starting, "", Bad)
	b.read(0, "4.1", "4")
	b.now = b.now.Add(2 * time.Second)
	b.want(OK, "4.1", Good)
	b.now = b.now.Add(time.Second) // without any word from the driver
	if v := b.want(Silent, "4.1", Bad); strings.Contains(v.Readings, "4.1") || !v.Reported["temperature"].Time.Equal(b.began) {
		t.Errorf("the old value passes for new: %+v", v)
	}
	b.takeOver()
	b.want(Silent, "4.1", Bad)
	b.read(time.Second, "-3276.8", "4")
	b.want(Fault, "4.1", Bad)
}

func TestLimitsOutlastTakeoversAndSilence(t *testing.T) {
	b := newBench(t, "4", "atoll-fleet")
	b.read(0, "9", "4")
	b.read(9*time.Minute, "8", "4") // the door was closed in time
	b.read(time.Second, "8.1", "4")
	b.read(9*time.Minute, "9", "4")
	b.want(OK, "9", Good)
	b.takeOver()
	b.want(Starting, "9", Bad)
	b.read(time.Minute, "9", "4")
	if v := b.want(Alarm, "9", Good); v.Alarm != "temperature is above 8 °C for more than 10m" {
		t.Error(v.Alarm)
	}
	b.takeOver()
	b.now = b.now.Add(time.Hour)
	if !b.want(Alarm, "9", Bad).Silent() {
		t.Error("the alarm hides the silence")
	}
	b.read(0, "7", "4")
	b.want(OK, "7", Good)
}

func TestWhichValuesAreWritten(t *testing.T) {
	const day = 24 * time.Hour
	for name, row := range map[string]struct {
		setpoint, manager string
		before            func(*bench)
		after             time.Duration
		writes            int
		state             WriteState
	}{
		"from Git, a day later":         {"4", "atoll-fleet", nil, day, 1, Pending},
		"from Git, and already there":   {"2.0", "atoll-fleet", nil, 0, 0, Applied},
		"from Git, out of range":        {"9", "atoll-fleet", nil, 0, 0, Refused},
		"by hand":                       {"4", "kubectl-patch", nil, time.Minute, 1, Applied},
		"by hand, out of range":         {"-26", "kubectl-patch", nil, 0, 0, Refused},
		"by hand, a day later":          {"4", "kubectl-patch", nil, day, 0, Expired},
		"by hand, with the clock back":  {"4", "kubectl-patch", nil, -time.Hour, 0, Expired},
		"by hand, before a power cut":   {"4", "kubectl-patch", func(b *bench) { b.began = b.now.Add(time.Second) }, time.Second, 0, Unknown},
		"by hand, changed at the panel": {"4", "kubectl-patch", func(b *bench) { b.read(0, "1", "2"); b.takeOver() }, time.Minute, 0, Applied},
		"by hand, and another field a day later": {"4", "kubectl-patch", func(b *bench) {
			b.now = b.now.Add(day)
			b.follow(b.planWith("4", "kubectl-patch"))
			b.takeOver()
		}, 0, 0, Expired},
		"by hand, and then committed": {"4", "kubectl-patch", func(b *bench) { b.follow(b.planWith("4", "atoll-fleet")) }, day, 1, Pending},
	} {
		b := newBench(t, row.setpoint, row.manager)
		if row.before != nil {
			row.before(b)
		}
		writes := b.read(row.after, "1", "2")
		if got := b.view("", b.now).Desired["setpoint"].State; writes != row.writes || got != row.state {
			t.Errorf("%s: %d writes and %s, want %d and %s", name, writes, got, row.writes, row.state)
		}
	}
}

func TestADeviceThatForgetsIsNotWornOut(t *testing.T) {
	b, writes := newBench(t, "4", "atoll-fleet"), 0
	for range 24 * 360 {
		writes += b.read(10*time.Second, "1", "2")
	}
	if v := b.want(Fault, "1", Good); writes < 24 || writes > 40 || !strings.Contains(v.Problem, "does not keep") {
		t.Errorf("%d writes in a day: %s", writes, v.Problem)
	}
}

func TestWords(t *testing.T) {
	for _, row := range []struct {
		kind, order, value string
		words              []uint16
	}{
		{"int16", "", "-185", []uint16{0xff47}},
		{"", "", "65351", []uint16{0xff47}},
		{"int32", "", "-100000", []uint16{0xfffe, 0x7960}},
		{"uint32", "lowFirst", "4000000000", []uint16{0x2800, 0xee6b}},
		{"float32", "highFirst", "4.1", []uint16{0x4083, 0x3333}},
		{"int64", "lowFirst", "-2", []uint16{0xfffe, 0xffff, 0xffff, 0xffff}},
		{"float64", "", "-0.5", []uint16{0xbfe0, 0, 0, 0}},
	} {
		r := device.Register{Type: row.kind, WordOrder: row.order}
		if got, err := decodeWords(r, row.words); err != nil || device.Format(got) != row.value {
			t.Errorf("%v: read %v, %v", row, got, err)
		}
		if got := encodeWords(r, device.Number(row.value).Rat()); !slices.Equal(got, row.words) {
			t.Errorf("%v: wrote %x", row, got)
		}
	}
	if got, err := decodeWords(device.Register{Type: "float32"}, []uint16{0x7fc0, 0}); err == nil {
		t.Errorf("NaN is read as %s", got)
	}
}

func TestFieldOf(t *testing.T) {
	for _, row := range [][3]string{
		{" 21.5\n", "", "21.5"}, {"open", "", "open"}, {`{"a": {"b": -4}}`, "a.b", "-4"}, {`{"a": "7"}`, "a", "7"}, {`{"a": true}`, "a", "1"},
		{`{"a": null}`, "a", "the value is null"}, {`{}`, "a", "the message lacks the field a"}, {`online`, "a", "the message is not JSON"},
		{`{"a": [{"b": 1}, {"b": 2}]}`, "a.1.b", "2"}, {`{"a": [{"b": 1}]}`, "a[0].b", "1"}, {`{"a": [1]}`, "a.1", "the message lacks the field a.1"},
		{`{"0": 5}`, "0", "5"}, {"off", "", "0"}, {`{"state": "ON"}`, "state", "1"},
		{`{"1.8.0": 5}`, "1.8.0", "5"}, {`{"1.8.0": 5}`, `1\.8\.0`, "5"}, {`{"air": {"PM2.5": [7]}}`, "air.PM2.5[0]", "7"},
		{`{"a.b": 1, "a": {"b": 2}}`, "a.b", "2"}, {`{"a.b": 1, "a": {"b": 2}}`, `["a.b"]`, "1"},
		{`{"a": nan, "info": "nan"}`, "info", "nan"}, {`{"a": -Infinity}`, "a", "the value is null"}, {`{"a": 4.50}`, "a", "4.5"},
	} {
		got, err := fieldOf([]byte(row[0]), row[1])
		if got = sampleOfText(device.Property{MQTT: &device.Message{}}, got, time.Time{}).value; err != nil {
			got = err.Error()
		}
		if got != row[2] {
			t.Errorf("%q: got %q", row, got)
		}
	}
}

func FuzzMessages(f *testing.F) {
	f.Add([]byte(`{"a": {"b": 1e99}}`), "a.b")
	f.Add([]byte("\x1b[2J\xff"), "")
	f.Fuzz(func(t *testing.T, payload []byte, field string) {
		text, _ := fieldOf(payload, field)
		s := sampleOfText(device.Property{MQTT: &device.Message{}}, text, time.Time{})
		if len(s.value) > 160 || strings.ContainsAny(s.value, "\x00\x1b\t\n") {
			t.Errorf("the value %q", s.value)
		}
	})
}

func FuzzFloats(f *testing.F) {
	f.Add(uint16(0x4083), uint16(0x3333))
	f.Fuzz(func(t *testing.T, high, low uint16) {
		r := device.Register{Type: "float32"}
		raw, err := decodeWords(r, []uint16{high, low})
		if err == nil && raw.Cmp(new(big.Rat)) != 0 && !slices.Equal(encodeWords(r, raw), []uint16{high, low}) {
			t.Errorf("%x %x is read as %s", high, low, raw)
		}
	})
}

func TestStatusWritesAreBounded(t *testing.T) {
	now := time.Now()
	plans, twins := map[string]*plan{}, []Twin{}
	for i := range 500 {
		name := fmt.Sprint(i)
		plans[name] = &plan{object: &object{status: Status{State: OK, Readings: "old", Time: now.Add(-time.Duration(i) * time.Second)}}}
		twins = append(twins, Twin{Name: name, Status: Status{State: OK, Readings: "new", Time: now}})
	}
	want := func(names ...string) {
		t.Helper()
		var got []string
		for _, twin := range toPublish(twins, plans) {
			got = append(got, twin.Name)
		}
		if !slices.Equal(got, names) {
			t.Errorf("got %v, want %v", got, names)
		}
	}
	want("499")
	twins[3].State, twins[7].Node = Silent, "n2"
	want("3", "7", "499")
	for i := range twins {
		twins[i].State = Silent
	}
	want("499", "498", "497", "496")
}

func TestOneDeviceSetsARegister(t *testing.T) {
	b := newBench(t, "4", "atoll-fleet")
	var all []*object
	for i, address := range []string{"a", "a:502", "b"} {
		u := fridge(t, address, "4", "atoll-fleet", b.now)
		u.SetName(fmt.Sprint("fridge-", i))
		all = append(all, b.object(u))
	}
	plans := New(Config{}).replan(all, []*object{b.model})
	if got := plans["fridge-1"].invalid; !strings.Contains(got, "fridge-0 sets") || plans["fridge-0"].invalid+plans["fridge-2"].invalid != "" {
		t.Errorf("the second device of one address has %q, or another has a fault too", got)
	}
}
