package devices

import (
	"cmp"
	"fmt"
	"math/big"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/prose"
)

const maxTextBytes = 64

// sample is a driver's result for one property. The zero value means that there is no news.
type sample struct {
	value string
	at    time.Time
	err   error // the device answers, but not with a usable value
}

// sampleOfText converts a text only if the model treats the property as a number: "2.10" may be a version.
func sampleOfText(p device.Property, sent string, at time.Time) sample {
	text := strings.TrimSpace(strings.TrimRightFunc(sent, func(r rune) bool { return r == 0 || unicode.IsSpace(r) }))
	for _, state := range p.States {
		if strings.EqualFold(state.Text, text) {
			return sampleOfNumber(p, state.Value.Rat(), at)
		}
	}
	if p.MQTT != nil {
		text = cmp.Or(map[string]string{"true": "1", "false": "0", "on": "1", "off": "0"}[strings.ToLower(text)], text)
	}
	withoutUnit := device.Number(strings.TrimSpace(strings.TrimSuffix(text, p.Unit)))
	if raw := cmp.Or(device.Number(text).Rat(), withoutUnit.Rat()); raw != nil && p.Numeric() {
		return sampleOfNumber(p, raw, at)
	}
	text = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return ' '
		}
		return r
	}, text)
	if strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }) {
		return sample{at: at, err: fmt.Errorf("the bytes %#.8x are not text", sent)}
	}
	return sample{value: prose.Truncate(text, maxTextBytes), at: at}
}

// sampleOfNumber takes a number as the device sends it.
func sampleOfNumber(p device.Property, raw *big.Rat, at time.Time) sample {
	for _, code := range p.ErrorValues {
		if reading := p.ErrorCode(code); reading != nil && reading.Cmp(raw) == 0 {
			return sample{at: at, err: fmt.Errorf("the device reports the error value %s", code)}
		}
	}
	if p.Bit != nil {
		if !raw.IsInt() {
			return sample{at: at, err: fmt.Errorf("%s has no bits, because it is not a whole number", device.Format(raw))}
		}
		raw = new(big.Rat).SetInt(bitsOf(p, raw.Num()))
	}
	return sample{value: scaled(p, raw), at: at}
}

// bitsOf keeps the sign for several bits of a signed register, such as a temperature in one byte.
func bitsOf(p device.Property, n *big.Int) *big.Int {
	width := cmp.Or(p.BitCount, 1)
	span := new(big.Int).Lsh(big.NewInt(1), width)
	bits := new(big.Int).Rsh(n, *p.Bit)
	bits.Mod(bits, span)
	if p.Modbus != nil && strings.HasPrefix(p.Modbus.Type, "int") && width > 1 && bits.Bit(int(width)-1) == 1 {
		bits.Sub(bits, span)
	}
	return bits
}

// scaled returns the property's value for a number from the device.
func scaled(p device.Property, raw *big.Rat) string {
	value := new(big.Rat).Mul(raw, p.Scale())
	if p.Offset != "" {
		value.Add(value, p.Offset.Rat())
	}
	return device.Format(value)
}

// textOf returns what to send for a number to a device that takes text.
func textOf(p device.Property, raw *big.Rat) string {
	return cmp.Or(p.StateText(raw), device.Format(raw))
}
