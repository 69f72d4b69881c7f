package modbus

import "bytes"

// echoGoneAfter is more than one answer, because a late answer can arrive ahead of an echo.
const echoGoneAfter = 3

// echo is what reads have shown about a line's adapter. Many two-wire RS-485 adapters receive what they send, and the
// confirmation of functions 5 and 6 is a copy of the request too. Only a read can tell the two apart.
type echo struct {
	present bool
	lacking int // answers in a row without the echo
	known   bool
}

// learn takes a read's frame, all bytes that followed, and the size of the answer's frame among them, or 0.
// Neither silence nor a damaged echo changes what is known.
func (e *echo) learn(sent, received []byte, answerBytes int) {
	switch {
	case answerBytes > 0 && len(received)-answerBytes < len(sent)/2:
		e.lacking++
		if !e.present || e.lacking >= echoGoneAfter {
			*e = echo{known: true}
		}
	case bytes.Contains(received, sent):
		*e = echo{present: true, known: true}
	}
}

// skip returns the received bytes that can come from the device.
func (e *echo) skip(sent, received []byte) []byte {
	if _, rest, found := bytes.Cut(received, sent); found && (e.present || !e.known) {
		return rest
	}
	return received
}
