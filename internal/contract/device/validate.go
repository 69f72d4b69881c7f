package device

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Problem is a mistake in an object.
type Problem struct {
	Path         []string // below spec
	Text, Remedy string
}

type problems []Problem

func (ps *problems) add(text, remedy string, path ...string) {
	*ps = append(*ps, Problem{slices.Clone(path), text, remedy})
}

func notANumber(n Number) Problem {
	return Problem{Text: fmt.Sprintf("%.40q is not a number", n), Remedy: "write a decimal with a point and no unit, such as -18.5"}
}

// checkRange checks two optional bounds, which are fields of the object at path.
func (ps *problems) checkRange(lowName string, low Number, highName string, high Number, path ...string) {
	for i, n := range []Number{low, high} {
		if p := notANumber(n); n != "" && n.Rat() == nil {
			ps.add(p.Text, p.Remedy, append(path, []string{lowName, highName}[i])...)
		}
	}
	if l := low.Rat(); l != nil && Outside(l, "", high) {
		ps.add(fmt.Sprintf("%s %s is greater than %s %s", lowName, low, highName, high), "swap the two", append(path, lowName)...)
	}
}

func (ps *problems) checkLimit(l Limit, path ...string) {
	ps.checkRange("below", l.Below, "above", l.Above, path...)
	if l.Above == "" && l.Below == "" {
		ps.add("the limit has no bound", "set above, below or both", path...)
	}
	if d, err := l.Duration(); err != nil || d < 0 {
		ps.add(fmt.Sprintf("%q is not a duration", l.For), "write it as 90s, 10m, 1h or 1d", append(path, "for")...)
	}
}

// checkReach finds a limit that no good reading of a valid property can exceed.
func (ps *problems) checkReach(p Property, l Limit, path ...string) {
	above, below := l.Above.Rat(), l.Below.Rat()
	hidesAbove := above != nil && p.Maximum != "" && !Outside(above, p.Maximum, "")
	hidesBelow := below != nil && p.Minimum != "" && !Outside(below, "", p.Minimum)
	if !p.Writable && (hidesAbove || hidesBelow) {
		ps.add("the limit can never raise an alarm, because a reading beyond minimum or maximum counts as a broken probe",
			"widen minimum and maximum to what the probe can measure", path...)
	}
	if p.Modbus == nil || p.Scale().Sign() < 0 || p.Offset != "" {
		return
	}
	if _, signed, _ := p.Modbus.Layout(); !signed && ((below != nil && below.Sign() <= 0) || (above != nil && above.Sign() < 0)) {
		ps.add("the limit needs negative readings, which an unsigned register does not have", "set a signed type, such as int16", path...)
	}
}

func count(set ...bool) int { return len(slices.DeleteFunc(set, func(is bool) bool { return !is })) }

func (p Property) protocol() (name string, scale Number) {
	switch {
	case p.Modbus != nil:
		return "modbus", p.Modbus.Scale
	case p.SNMP != nil:
		return "snmp", p.SNMP.Scale
	case p.MQTT != nil:
		return "mqtt", p.MQTT.Scale
	}
	return "", ""
}

// Validate returns the mistakes of a model that has passed its schema.
func (m Model) Validate() []Problem {
	_, ps := m.Usable()
	return ps
}

// Readable reports whether the model has a property that shows whether a device answers.
func (m Model) Readable() bool {
	return slices.ContainsFunc(m.Properties, func(p Property) bool { return !p.WriteOnly })
}

// Usable returns the model without the properties that have mistakes, and the mistakes.
func (m Model) Usable() (Model, []Problem) {
	var usable Model
	var ps problems
	if !m.Readable() {
		ps.add("no property can be read, so nothing shows whether the device answers", "add a property without writeOnly", "properties")
	}
	for i, p := range m.Properties {
		at := func(path ...string) []string { return append([]string{"properties", strconv.Itoa(i)}, path...) }
		if count(p.Modbus != nil, p.SNMP != nil, p.MQTT != nil) != 1 {
			ps.add(p.Name+" needs exactly one of modbus, snmp and mqtt", "say where the device has the value", at()...)
			continue
		}
		before := len(ps)
		ps.checkRange("minimum", p.Minimum, "maximum", p.Maximum, at()...)
		if p.Limit != nil {
			ps.checkLimit(*p.Limit, at("limit")...)
		}
		if protocol, scale := p.protocol(); p.Scale() == nil || !Outside(p.Scale(), "-1e-12", "1e-12") {
			ps.add(fmt.Sprintf("%.40q is not a usable scale", scale), `write a decimal other than 0, such as "0.1"`, at(protocol, "scale")...)
		}
		if p.MQTT != nil && p.Writable != (p.MQTT.CommandTopic != "") {
			ps.add("writable and commandTopic go together", "set both or neither", at("mqtt")...)
		}
		if p.Modbus != nil {
			ps.checkRegister(*p.Modbus, p.Writable, at("modbus")...)
		}
		if len(ps) == before {
			ps.checkOptions(p, at)
		}
		if p.Limit != nil && len(ps) == before {
			ps.checkReach(p, *p.Limit, at("limit")...)
		}
		if len(ps) == before {
			usable.Properties = append(usable.Properties, p)
		}
	}
	return usable, ps
}

func (ps *problems) checkRegister(r Register, writable bool, path ...string) {
	switch words, _, _ := r.Layout(); {
	case count(r.Holding != nil, r.Input != nil, r.Coil != nil, r.Discrete != nil) != 1:
		ps.add("needs exactly one of holding, input, coil and discrete", "give the address in one table", path...)
	case writable && r.Holding == nil && r.Coil == nil:
		ps.add("Modbus cannot write to an input", "use holding or coil, or remove writable", path...)
	case r.IsBit() && (r.Type+r.WordOrder+r.ByteOrder != "" || r.Scale != ""):
		ps.add("a bit has no type, wordOrder, byteOrder or scale", "remove those fields", path...)
	case words == 1 && r.WordOrder != "":
		ps.add("a 16-bit value has no word order", "set a 32-bit or 64-bit type, or remove wordOrder", append(path, "wordOrder")...)
	case (r.Type == "string") != (r.Length > 0):
		ps.add("type string and length go together", "set both or neither", path...)
	case r.Type == "string" && (writable || r.WordOrder != ""):
		ps.add("a string cannot be written, and has no word order", "remove writable and wordOrder", path...)
	case r.Block != nil && (r.Address() < r.Block.Start || int(r.Address()-r.Block.Start)+words > int(r.Block.Count)):
		ps.add("the value lies outside the block", "correct start or count", append(path, "block")...)
	case r.Block != nil && ((!r.IsBit() && r.Block.Count > 125) || int(r.Block.Start)+int(r.Block.Count) > 1<<16):
		ps.add("a block has at most 125 registers, and ends by address 65535", "lower count", append(path, "block")...)
	case int(r.Address())+words > 1<<16:
		ps.add("the value ends beyond register 65535", "check the address", path...)
	}
}

// Validate returns the mistakes of a device that has passed its schema, as far as they show without the model.
func (s Spec) Validate() []Problem {
	var ps problems
	switch m := s.Modbus; {
	case count(m != nil, s.SNMP != nil, s.MQTT != nil) != 1:
		ps.add("needs exactly one of modbus, snmp and mqtt", "say how the device is reached")
	case s.SNMP != nil && s.SNMP.Version != "v3" && s.SNMP.AuthProtocol+s.SNMP.PrivProtocol != "":
		ps.add("authProtocol and privProtocol are for SNMP v3", "set version: v3, or remove them", "snmp")
	case m == nil:
	case (m.Address == "") == (m.Serial == nil):
		ps.add("needs exactly one of address and serial", "use address for Modbus TCP, and serial for RTU", "modbus")
	case m.Serial != nil && m.Unit != nil && (*m.Unit == 0 || *m.Unit > 247): // a write to unit 0 reaches every device
		ps.add("units on a serial line are 1 to 247", "use the number that is set on the device", "modbus", "unit")
	case m.Serial != nil && m.Serial.Node == "" && !strings.HasPrefix(m.Serial.Port, "/dev/serial/by-id/"):
		ps.add("several nodes may have a port of this name", "set node, or use the port's name in /dev/serial/by-id", "modbus", "serial", "port")
	}
	ps.checkConnection(s)
	return ps
}

// Check returns the mistakes of a valid device against its valid model.
func (s Spec) Check(m Model) []Problem {
	var ps problems
	var names []string
	for _, p := range m.Properties {
		names = append(names, p.Name)
		if protocol, _ := p.protocol(); (p.Modbus == nil) != (s.Modbus == nil) || (p.SNMP == nil) != (s.SNMP == nil) {
			return []Problem{{[]string{"model"}, fmt.Sprintf("model %s reads %s by %s, which the device does not use", s.Model, p.Name, protocol), "give the model and the device the same protocol"}}
		}
	}
	find := func(field, name string) int {
		i := slices.Index(names, name)
		if i < 0 {
			ps.add(fmt.Sprintf("model %s has no property %.63q", s.Model, name), "use one of "+strings.Join(names, ", "), field, name)
		}
		return i
	}
	for _, name := range slices.Sorted(maps.Keys(s.Desired)) {
		if i := find("desired", name); i >= 0 {
			if _, p := m.Properties[i].Raw(s.Desired[name]); p != nil {
				ps.add(p.Text, p.Remedy, "desired", name)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Limits)) {
		if i := find("limits", name); i >= 0 && m.Properties[i].WriteOnly {
			ps.add(name+" is write-only, and so has no reading", "remove the limit", "limits", name)
		} else if i >= 0 {
			ps.checkLimit(s.Limits[name], "limits", name)
			ps.checkReach(m.Properties[i], s.Limits[name], "limits", name)
		}
	}
	return ps
}
