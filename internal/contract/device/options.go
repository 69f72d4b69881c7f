package device

import (
	"cmp"
	"fmt"
	"math/big"
	"net/netip"
	"strconv"
	"strings"
)

// AddressRemedy says how to write a device's address.
const AddressRemedy = "write HOST or HOST:PORT, such as 10.4.21.50 or 10.4.21.50:502, without a scheme or leading zeros"

// checkOptions finds options of a property that contradict each other, or that would have no effect.
func (ps *problems) checkOptions(p Property, at func(...string) []string) {
	number := func(n Number, path ...string) {
		if problem := notANumber(n); n.Rat() == nil {
			ps.add(problem.Text, problem.Remedy, at(path...)...)
		}
	}
	number(cmp.Or(p.Offset, "0"), "offset")
	for i, n := range p.ErrorValues {
		if number(n, "errorValues", strconv.Itoa(i)); n.Rat() != nil && p.ErrorCode(n) == nil {
			ps.add("the register cannot hold "+string(n), "write the number that the device sends, before scaling", at("errorValues", strconv.Itoa(i))...)
		}
	}
	for i, state := range p.States {
		number(state.Value, "states", strconv.Itoa(i), "value")
	}
	switch {
	case p.WriteOnly && (!p.Writable || p.Limit != nil):
		ps.add("a write-only property is writable and has no limit", "set writable: true, and remove any limit", at("writeOnly")...)
	case p.Bit == nil && p.BitCount > 0:
		ps.add("bitCount needs bit", "set bit to the first bit", at("bitCount")...)
	case p.Bit != nil && p.Writable:
		ps.add("a bit cannot be written without overwriting its neighbours", "write the whole value through another property", at("bit")...)
	case p.Bit != nil && p.Modbus != nil && *p.Bit+cmp.Or(p.BitCount, 1) > p.Modbus.integerBits():
		ps.add("the value has no such bit", "count from 0, in a register of an integer type", at("bit")...)
	case p.Bit != nil && p.BitCount <= 1 && p.Limit != nil && p.Offset == "" && !Outside(p.Scale(), "1", "1") &&
		!Outside(big.NewRat(0, 1), p.Limit.Below, p.Limit.Above) && !Outside(big.NewRat(1, 1), p.Limit.Below, p.Limit.Above):
		ps.add("a bit is 0 or 1, and can never pass this limit", "write above: 0 or below: 1", at("limit")...)
	case len(p.States) > 0 && p.Modbus != nil && p.Modbus.Type != "string":
		ps.add("states are for devices that send text", "remove states", at("states")...)
	case p.SNMP != nil && p.SNMP.WriteType != "" && !p.Writable, p.MQTT != nil && p.MQTT.CommandPayload != "" && !p.Writable:
		ps.add("writeType and commandPayload are for writable properties", "set writable: true, or remove the field", at()...)
	case p.SNMP != nil && p.Writable && cmp.Or(p.SNMP.Encoding, "text") != "text":
		ps.add("a binary octet string cannot be written", "remove writable", at("snmp", "encoding")...)
	case p.SNMP != nil && p.SNMP.Encoding == "hex" && p.Numeric():
		ps.add("hex is shown as text, and is not a number", "use bigEndian or littleEndian", at("snmp", "encoding")...)
	case p.MQTT != nil && !p.WriteOnly && !strings.Contains(cmp.Or(p.MQTT.CommandPayload, ValuePlaceholder), ValuePlaceholder):
		ps.add("the payload lacks "+ValuePlaceholder, "put it where the value belongs", at("mqtt", "commandPayload")...)
	}
}

// ErrorCode returns the reading that an error value stands for, or nil if the register cannot hold it. Manuals give bit
// patterns, so 0x8000 and -32768 are the same code in a register of 16 bits, whether or not it is signed.
func (p Property) ErrorCode(n Number) *big.Rat {
	code := n.Rat()
	if code == nil || p.Modbus == nil || p.Modbus.integerBits() == 0 {
		return code
	}
	bits := p.Modbus.integerBits()
	if !code.IsInt() || code.Num().BitLen() > int(bits) {
		return nil
	}
	span := new(big.Int).Lsh(big.NewInt(1), bits)
	pattern := new(big.Int).Mod(code.Num(), span)
	if _, signed, _ := p.Modbus.Layout(); signed && pattern.Bit(int(bits)-1) == 1 {
		pattern.Sub(pattern, span)
	}
	return new(big.Rat).SetInt(pattern)
}

func (r Register) integerBits() uint {
	if words, _, float := r.Layout(); !float && !r.IsBit() && r.Type != "string" {
		return 16 * uint(words)
	}
	return 0
}

func (ps *problems) checkConnection(s Spec) {
	if s.MQTT != nil && s.TimeoutSeconds+s.PauseMilliseconds > 0 {
		ps.add("an MQTT device is not polled", "remove timeoutSeconds and pauseMilliseconds")
	}
	if a := s.SNMP; a != nil {
		switch ps.checkAddress(a.Address, "snmp"); {
		case a.Context != "" && a.Version != "v3":
			ps.add("a context is for SNMP v3", "set version: v3, or remove context", "snmp")
		case a.AuthProtocol == "none" && a.PrivProtocol != "":
			ps.add("SNMP cannot encrypt without authentication", "choose an authProtocol, or remove privProtocol", "snmp")
		}
	}
	if m := s.Modbus; m != nil {
		switch ps.checkAddress(m.Address, "modbus"); {
		case m.Serial != nil && (m.Transport != "" || m.Framing == "tcp"):
			ps.add("a serial port has no transport, and its framing is rtu or ascii", "remove the field, or use address", "modbus")
		case m.Serial != nil && m.Serial.DataBits == 7 && m.Framing != "ascii":
			ps.add("RTU needs 8 data bits", "set framing: ascii, or remove dataBits", "modbus")
		case m.Serial == nil && cmp.Or(m.Framing, "tcp") != "tcp" && m.Unit != nil && *m.Unit == 0:
			ps.add("unit 0 addresses every device behind the converter", "use the number that is set on the device", "modbus", "unit")
		}
	}
}

// checkAddress finds a host that can only be meant as an IP address, and is none.
func (ps *problems) checkAddress(address, protocol string) {
	host, _, _ := strings.Cut(address, ":")
	if rest, bracketed := strings.CutPrefix(address, "["); bracketed {
		host, _, _ = strings.Cut(rest, "]")
	} else if host == "" || strings.Trim(host, "0123456789.") != "" {
		return
	}
	if _, err := netip.ParseAddr(host); err != nil {
		ps.add(host+" is not an IP address", AddressRemedy, protocol, "address")
	}
}

// CheckStanding returns the standing values that no site can keep up, because their properties cannot be read.
func (s Spec) CheckStanding(m Model, standing func(property string) bool) []Problem {
	var ps problems
	for _, p := range m.Properties {
		if p.WriteOnly && s.Desired[p.Name] != "" && standing(p.Name) {
			ps.add(p.Name+" is write-only, and so takes only commands", "remove the value, and set it with kubectl patch", "desired", p.Name)
		}
	}
	return ps
}

// Warnings returns the addresses that look like a manual's register numbers. Some devices do use them on the wire.
func (m Model) Warnings() []Problem {
	var ps problems
	for i, p := range m.Properties {
		check := func(table string, address *uint16, first uint16) {
			if address != nil && *address >= first && *address < first+9999 {
				ps.add(fmt.Sprintf("%d looks like a register number, but addresses count from 0", *address),
					fmt.Sprintf("write %s: %d, unless the manual gives addresses as on the wire", table, *address-first),
					"properties", strconv.Itoa(i), "modbus", table)
			}
		}
		if p.Modbus != nil {
			check("holding", p.Modbus.Holding, 40001)
			check("input", p.Modbus.Input, 30001)
		}
	}
	return ps
}
