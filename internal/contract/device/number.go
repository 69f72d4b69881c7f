package device

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"strings"
)

// Number is a decimal as the user wrote it, with or without quotes. Arithmetic on it is exact, because 41 times 0.1 must
// read 4.1 and a bound must not be missed by a rounding error.
type Number string

var decimal = regexp.MustCompile(`^[+-]?(\d{1,40}(\.\d{1,40})?|\.\d{1,40})([eE][+-]?\d{1,2})?$`)

// UnmarshalJSON keeps any other JSON value as text, so that a check can name the field. So an empty string is not absent.
func (n *Number) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil || text == "" {
		text = string(data)
	}
	*n = Number(cmp.Or(map[string]string{"true": "1", "false": "0"}[text], text))
	return nil
}

// Rat returns the value, or nil if n is not a number.
func (n Number) Rat() *big.Rat {
	if !decimal.MatchString(string(n)) {
		return nil
	}
	r, _ := new(big.Rat).SetString(string(n))
	return r
}

// Format writes a value with at most twelve decimals.
func Format(r *big.Rat) string {
	text := strings.TrimSuffix(strings.TrimRight(r.FloatString(12), "0"), ".")
	if text == "-0" {
		return "0"
	}
	return text
}

// Scale returns the factor from the device's number to the property's value. The model has passed Validate.
func (p Property) Scale() *big.Rat {
	_, scale := p.protocol()
	return cmp.Or(scale, "1").Rat()
}

// Numeric reports whether the model computes with the property's value. Otherwise a text stays as the device sent it.
func (p Property) Numeric() bool {
	_, scale := p.protocol()
	return p.Limit != nil || p.Writable || p.Bit != nil || p.Minimum+p.Maximum+p.Offset != "" ||
		len(p.ErrorValues)+len(p.States) > 0 || (scale != "" && Outside(p.Scale(), "1", "1"))
}

// StateText returns the first word for a number of the device, or "".
func (p Property) StateText(raw *big.Rat) string {
	for _, state := range p.States {
		if state.Value.Rat().Cmp(raw) == 0 {
			return state.Text
		}
	}
	return ""
}

// Outside reports whether a value is below low or above high. A bound may be absent.
func Outside(value *big.Rat, low, high Number) bool {
	l, h := low.Rat(), high.Rat()
	return (l != nil && value.Cmp(l) < 0) || (h != nil && value.Cmp(h) > 0)
}

// Raw returns the number to send for a desired value, or why the value must not be sent. Every write passes here.
func (p Property) Raw(desired Number) (*big.Rat, *Problem) {
	value := desired.Rat()
	switch {
	case !p.Writable:
		return nil, &Problem{Text: p.Name + " is not writable", Remedy: "remove the value, or set writable: true in the DeviceModel"}
	case value == nil:
		return nil, new(notANumber(desired))
	case Outside(value, p.Minimum, p.Maximum):
		return nil, &Problem{
			Text:   fmt.Sprintf("%s is out of range for %s (minimum %s, maximum %s)", desired, p.Name, cmp.Or(p.Minimum, "none"), cmp.Or(p.Maximum, "none")),
			Remedy: "choose a value in that range, or change the DeviceModel",
		}
	}
	raw := new(big.Rat).Sub(value, cmp.Or(p.Offset, "0").Rat())
	if raw.Quo(raw, p.Scale()); len(p.States) > 0 && p.StateText(raw) == "" {
		return nil, &Problem{Text: fmt.Sprintf("%s is not a state of %s", desired, p.Name), Remedy: "choose a value from the property's states"}
	}
	bits, signed, float := 128, true, p.MQTT != nil // an SNMP object's type is known only once the object has been read
	if r := p.Modbus; r != nil && r.Coil != nil {
		bits, signed = 1, false
	} else if r != nil {
		bits, signed, float = r.Layout()
		bits *= 16
	}
	if !float && !raw.IsInt() {
		return nil, &Problem{Text: fmt.Sprintf("%s is not a multiple of %s, the step of %s", desired, Format(p.Scale()), p.Name), Remedy: "round the value"}
	}
	if float {
		bits = 128 // below the largest float32
	}
	if !Fits(new(big.Int).Quo(raw.Num(), raw.Denom()), bits, signed) {
		return nil, &Problem{Text: fmt.Sprintf("%s does not fit the type of %s", desired, p.Name), Remedy: "check the value, and the property's type and scale"}
	}
	return raw, nil
}

// Fits reports whether an integer type of that size holds n.
func Fits(n *big.Int, bits int, signed bool) bool {
	if !signed {
		return n.Sign() >= 0 && n.BitLen() <= bits
	}
	if n.Sign() < 0 {
		n = new(big.Int).Not(n)
	}
	return n.BitLen() < bits
}
