package devices

import (
	"cmp"
	"fmt"
	"math/big"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/device"
)

// plan is a Device joined with its model and checked. It never changes.
type plan struct {
	*object
	modelObject *object           // nil if there is none
	properties  []device.Property // with the device's own limits in place
	readable    []device.Property // those that are not write-only
	// invalid says why the device is not driven at all. A mistake in one property, value or limit leaves the rest.
	invalid  string
	mistakes []string
}

func newPlan(o, model *object) *plan {
	p := &plan{object: o, modelObject: model}
	if p.invalid = invalid(o, model); p.invalid != "" {
		return p
	}
	usable, problems := model.model.Usable()
	for _, problem := range problems {
		p.mistakes = append(p.mistakes, "DeviceModel "+model.Name+": "+describe(problem))
	}
	if !usable.Readable() {
		p.invalid = p.mistakes[0]
		return p
	}
	standing := func(name string) bool { return o.origins[name].standing }
	wrongLimits := map[string]bool{}
	for _, problem := range slices.Concat(o.spec.Check(usable), o.spec.CheckStanding(usable, standing)) {
		if problem.Path[0] == "model" {
			p.invalid = describe(problem)
			return p
		}
		p.mistakes = append(p.mistakes, describe(problem))
		wrongLimits[problem.Path[1]] = wrongLimits[problem.Path[1]] || problem.Path[0] == "limits"
	}
	for _, property := range usable.Properties {
		if limit, ok := o.spec.Limits[property.Name]; ok && !wrongLimits[property.Name] {
			property.Limit = &limit
		}
		if p.properties = append(p.properties, property); !property.WriteOnly {
			p.readable = append(p.readable, property)
		}
	}
	return p
}

func invalid(o, model *object) string {
	switch {
	case o.err != nil:
		return "spec: " + o.err.Error()
	case model == nil:
		return fmt.Sprintf("there is no DeviceModel %s; create one, or correct spec.model", o.spec.Model)
	case model.err != nil:
		return fmt.Sprintf("DeviceModel %s: %v", model.Name, model.err)
	}
	if problems := o.spec.Validate(); len(problems) > 0 {
		return describe(problems[0])
	}
	return ""
}

func describe(p device.Problem) string {
	return fmt.Sprintf("%s: %s; %s", strings.Join(append([]string{"spec"}, p.Path...), "."), p.Text, p.Remedy)
}

// afterCommands returns now, or a later time if a server whose clock is ahead has stamped one of the plan's commands.
func (p *plan) afterCommands(now time.Time) time.Time {
	var ahead time.Duration
	for _, o := range p.origins {
		ahead = max(ahead, o.at.Add(time.Millisecond).Sub(now))
	}
	return now.Add(min(ahead, clockSlack))
}

func (p *plan) serial() *device.Serial {
	if p.spec.Modbus == nil {
		return nil
	}
	return p.spec.Modbus.Serial
}

// endpoint names the connection of a valid device. Units behind one gateway or on one serial line share a connection,
// since many gateways accept only one.
func (p *plan) endpoint() string {
	switch s := p.spec; {
	case s.MQTT != nil:
		return "mqtt"
	case s.SNMP != nil:
		return "snmp://" + p.Name
	case p.serial() != nil:
		return "rtu://" + p.serial().Port
	}
	return cmp.Or(p.spec.Modbus.Transport, "tcp") + "://" + net.JoinHostPort(splitAddress(p.spec.Modbus.Address, "502"))
}

// target is a register or a coil that can be written.
type target struct {
	endpoint, node string
	unit           uint8
	coil           bool
	address        uint16
}

// claim adds the targets of a device's desired values to setters, unless another device has one. It returns that device.
func (p *plan) claim(setters map[target]string) (rival string) {
	var targets []target
	for _, property := range p.properties {
		if r := property.Modbus; r != nil && property.Writable && p.spec.Desired[property.Name] != "" {
			t := target{endpoint: p.endpoint(), unit: p.unit(), coil: r.Coil != nil, address: *cmp.Or(r.Holding, r.Coil)}
			if s := p.serial(); s != nil {
				t.node = s.Node
			}
			if rival = setters[t]; rival != "" {
				return rival
			}
			targets = append(targets, t)
		}
	}
	for _, t := range targets {
		setters[t] = p.Name
	}
	return ""
}

func (p *plan) unit() uint8 { return *cmp.Or(p.spec.Modbus.Unit, new(uint8(1))) }

func splitAddress(address, defaultPort string) (host, port string) {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return strings.Trim(address, "[]"), defaultPort
}

// readBack returns the value that a device shows after raw was written. A float32 differs from what was asked for.
func readBack(p device.Property, raw *big.Rat) string {
	if p.Modbus != nil && p.Modbus.Holding != nil {
		if stored, err := decodeWords(*p.Modbus, encodeWords(*p.Modbus, raw)); err == nil {
			raw = stored
		}
	}
	return scaled(p, raw)
}
