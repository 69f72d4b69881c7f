package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
)

const (
	anyModbus = "tcp rtu ascii"
	polled    = anyModbus + " snmp"
)

// prop is a property named after its address, such as p20, with further fields of its own and of its protocol.
type prop struct {
	address        int
	fields, inside string
}

// scenario is a row of a table that runs once for each protocol.
type scenario struct {
	only         string // the protocols; all when empty
	props        []prop
	spec, inside string // further fields of the Device, and of its protocol
	values       map[int]any
	react        func(access) reaction
	echo         bool
	steps        func(*rig) // after the first minute
	// always holds at every second after the first minute, and want after the second minute. See rig.facts.
	always, want []string
}

// rig is a Service with a simulated device. No status is ever stored, as if the node died before each write of one.
type rig struct {
	*simulator
	t               *testing.T
	service         *Service
	role            Role
	devices, models []*object
	always          []string
}

func runScenarios(t *testing.T, rows map[string]scenario) {
	for name, row := range rows {
		for protocol := range strings.FieldsSeq(cmp.Or(row.only, polled+" mqtt")) {
			t.Run(name+"/"+protocol, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, protocol, row)
					r.pass(time.Minute)
					if r.always = row.always; row.steps != nil {
						row.steps(r)
					}
					r.pass(time.Minute)
					r.want(row.want...)
				})
			})
		}
	}
}

func newRig(t *testing.T, protocol string, row scenario) *rig {
	r := &rig{t: t, role: Leader, simulator: &simulator{react: row.react, echo: row.echo, values: map[int]any{}, reads: map[int]int{}, writes: map[int]int{}}}
	for address, value := range row.values {
		r.set(address, value)
	}
	var properties []string
	for _, p := range row.props {
		place := cmp.Or(map[string]string{"snmp": "snmp: {oid: 1.3.6.%d", "mqtt": "mqtt: {topic: '%d'"}[protocol], "modbus: {holding: %d")
		if protocol == "mqtt" && strings.Contains(p.fields, "writable") {
			place += ", commandTopic: 'set/{topic}/%[1]d'"
		}
		properties = append(properties, fmt.Sprintf("{name: p%d, %s, %s}, %s}", p.address, fmt.Sprintf(place, p.address), p.inside, p.fields))
	}
	reached := map[string]string{
		"tcp": "modbus: {address: a", "rtu": "modbus: {serial: {port: /dev/x, node: n1}", "ascii": "modbus: {address: a, framing: ascii",
		"snmp": "snmp: {address: 127.0.0.1, version: v1, secret: s", "mqtt": "intervalSeconds: 5, mqtt: {topic: d",
	}[protocol]
	b := bench{t: t}
	r.models = []*object{b.object(parse(t, "{kind: DeviceModel, metadata: {name: m}, spec: {properties: ["+strings.Join(properties, ",")+"]}}"))}
	r.devices = []*object{b.object(parse(t, "{kind: Device, metadata: {name: d}, spec: {model: m, "+reached+", "+row.inside+"}, "+row.spec+"}}"))}
	r.restart()
	return r
}

// restart replaces the Service with one that knows nothing of the former's commands.
func (r *rig) restart() {
	if r.service != nil {
		r.service.reconcile(r.t.Context(), nil, nil)
	}
	cfg := Config{
		Node: "n1", Log: slog.New(slog.DiscardHandler), Role: func() Role { return r.role },
		Confirm: func(context.Context) error { return nil }, Broker: func() settings.Broker { return settings.Broker{} },
		Secret: func(_ context.Context, name string) (map[string][]byte, error) {
			if name != "s" {
				return nil, errors.New("not found")
			}
			return map[string][]byte{"community": []byte("c")}, nil
		},
	}
	r.service = New(cfg)
	r.service.started, r.service.newDriver = time.Now(), func(p *plan) driver { return r.driverFor(r.t.Context(), cfg, p) }
	r.t.Cleanup(r.service.running.Wait)
}

func (r *rig) pass(d time.Duration) {
	r.t.Helper()
	for range d / time.Second {
		r.service.reconcile(r.t.Context(), r.devices, r.models)
		time.Sleep(time.Second)
		synctest.Wait()
		r.want(r.always...)
	}
}

func (r *rig) edit(change func(*object)) {
	o := *r.devices[0]
	o.Generation++
	change(&o)
	r.devices[0] = &o
}

// desire sets p50 to 1, from Git or by hand.
func (r *rig) desire(from origin) {
	r.edit(func(o *object) {
		o.spec.Desired, o.origins = map[string]device.Number{"p50": "1"}, map[string]origin{"p50": from}
	})
}

func (r *rig) command() { r.desire(origin{at: time.Now()}) }

// facts describes the device, as in "|OK|executed 1|p20=20|p21 bad|p50 applied|".
func (r *rig) facts() string {
	v := r.service.twins["d"].view("", time.Now())
	r.mu.Lock()
	defer r.mu.Unlock()
	facts := fmt.Sprintf("|%s|executed %d|sent %d|dials %d|%s|%s|", v.State, r.executed, r.writes[50], r.dials, r.payload, v.Problem)
	for name, reading := range v.Reported {
		facts += name + map[Quality]string{Good: "=" + reading.Value, Bad: " bad"}[reading.Quality] + "|"
	}
	for name, w := range v.Desired {
		facts += name + " " + string(w.State) + "|"
	}
	return facts
}

// want takes whole facts, parts of facts after ~, and facts that must be absent after !.
func (r *rig) want(all ...string) {
	r.t.Helper()
	for _, fact := range all {
		text, absent := strings.CutPrefix(fact, "!")
		text, part := strings.CutPrefix(text, "~")
		if !part {
			text = "|" + text + "|"
		}
		if facts := r.facts(); strings.Contains(facts, text) == absent {
			r.t.Fatalf("at %s, want %s in %s", time.Now().UTC().Format(time.TimeOnly), fact, facts)
		}
	}
}

func when(applies func(access) bool, r reaction) func(access) reaction {
	return func(a access) reaction {
		if applies(a) {
			return r
		}
		return reaction{}
	}
}

func onWrite(r reaction) func(access) reaction {
	return when(func(a access) bool { return a.write }, r)
}

func onAll(r reaction) func(access) reaction { return func(access) reaction { return r } }

// numbered returns p1 to pN.
func numbered(n int, inside string) (props []prop) {
	for i := range n {
		props = append(props, prop{i + 1, "", inside})
	}
	return props
}
