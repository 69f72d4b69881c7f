package modbus

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
)

// Framing is how a protocol data unit (PDU) is wrapped on the wire.
type Framing string

// The framings.
const (
	TCP   Framing = "tcp" // the MBAP header, which is also used over UDP
	RTU   Framing = "rtu"
	ASCII Framing = "ascii"
)

const (
	exceptionFlag = 0x80
	maxFrameBytes = 520 // of the longest framing, ASCII
)

// Wrap returns the frame of a PDU. Only TCP carries the transaction ID.
func (f Framing) Wrap(id uint16, unit byte, pdu []byte) []byte {
	body := append([]byte{unit}, pdu...)
	switch f {
	case RTU:
		return binary.LittleEndian.AppendUint16(body, crc(body))
	case ASCII:
		var sum byte
		for _, b := range body {
			sum += b
		}
		return fmt.Appendf(nil, ":%X%02X\r\n", body, -sum)
	}
	return append(appendWords(nil, id, 0, uint16(len(body))), body...)
}

func appendWords(data []byte, words ...uint16) []byte {
	for _, word := range words {
		data = binary.BigEndian.AppendUint16(data, word)
	}
	return data
}

func crc(data []byte) uint16 {
	sum := uint16(0xffff)
	for _, b := range data {
		sum ^= uint16(b)
		for range 8 {
			sum = sum>>1 ^ 0xa001*(sum&1)
		}
	}
	return sum
}

// request is a PDU, with the first bytes and the size of its regular answer.
type request struct {
	pdu, answerPrefix []byte
	answerBytes       int
}

// find returns the PDU that answers a request, or nil. Trying every offset skips noise, an adapter's echo of a read,
// and late answers to other units or transactions.
func (f Framing) find(received []byte, id uint16, unit byte, r request) []byte {
	if f == ASCII {
		received = bytes.ToUpper(received)
	}
	for i := range received {
		rest := received[i:]
		pdu, units := f.afterHeader(rest), []byte{unit}
		switch {
		case len(pdu) >= r.answerBytes && bytes.HasPrefix(pdu, r.answerPrefix):
			pdu = pdu[:r.answerBytes]
		case len(pdu) >= 2 && pdu[0] == r.pdu[0]|exceptionFlag:
			pdu, units = pdu[:2], append(units, 0xff) // gateways report errors under their own unit
		default:
			continue
		}
		if slices.ContainsFunc(units, func(u byte) bool { return bytes.HasPrefix(rest, f.Wrap(id, u, pdu)) }) {
			return pdu
		}
	}
	return nil
}

// afterHeader returns the bytes after the unit, assuming that a frame starts at data[0].
func (f Framing) afterHeader(data []byte) []byte {
	switch {
	case f == RTU:
		return data[1:]
	case f == TCP && len(data) > 7:
		return data[7:]
	case f == ASCII && len(data) > 3 && data[0] == ':':
		decoded, _ := hex.AppendDecode(nil, data[3:]) // stops at the end of the line
		return decoded
	}
	return nil
}

// Exception is an error code from a device or a gateway.
type Exception byte

// The exceptions that callers decide on.
const (
	IllegalFunction Exception = 1
	IllegalAddress  Exception = 2
	IllegalValue    Exception = 3
	Busy            Exception = 6
	NoPath          Exception = 10
	TargetSilent    Exception = 11
)

func (e Exception) Error() string {
	if text, known := map[Exception]string{
		IllegalFunction: "illegal function", IllegalAddress: "illegal data address", IllegalValue: "illegal data value",
		4: "device failure", 5: "the device is still working on the request", Busy: "the device is busy",
		8: "memory parity error", NoPath: "the gateway has no path to the unit", TargetSilent: "the unit does not answer the gateway",
	}[e]; known {
		return text
	}
	return fmt.Sprintf("exception %d", byte(e))
}
