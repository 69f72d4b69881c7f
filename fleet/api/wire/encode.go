package wire

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
)

// A hub encodes and signs all apps of every site for each release, and the site encodes them again to check a patch.
// Reflection over each app and its variables took as long as the signature, so this file writes the apps itself.

// SealDesiredWith is SealDesired with the caller's buffer, which it replaces if it is too short. The envelope's payload
// is valid until the buffer is used again.
func SealDesiredWith(buffer *[]byte, d *Desired, key ed25519.PrivateKey) (Envelope, error) {
	return sealWith(buffer, desiredContext, d, key)
}

func sealWith(buffer *[]byte, context string, d *Desired, key ed25519.PrivateKey) (Envelope, error) {
	signed, err := AppendDesired(append((*buffer)[:0], context...), d)
	if err != nil {
		return Envelope{}, fmt.Errorf("write the desired state of %s: %w", d.Site, err)
	}
	*buffer = signed
	return Envelope{
		Payload: signed[len(context):], Signature: ed25519.Sign(key, signed),
		KeyID: KeyID(key.Public().(ed25519.PublicKey)),
	}, nil
}

// AppendDesired appends exactly what json.Marshal returns for d. Signatures depend on that.
func AppendDesired(out []byte, d *Desired) ([]byte, error) {
	rest := *d
	rest.Apps = nil
	text, err := json.Marshal(&rest)
	if err != nil || d.Apps == nil {
		return append(out, text...), err
	}
	before, after, _ := bytes.Cut(text, []byte(`"apps":null`)) // inside a string the quotes would be escaped
	size := len(text)
	for i := range d.Apps {
		size += 150 + 40*len(d.Apps[i].Variables) + base64.StdEncoding.EncodedLen(len(d.Apps[i].Secrets))
	}
	e := appEncoder{out: out}
	if cap(out)-len(out) < size {
		e.out = append(make([]byte, 0, len(out)+size), out...)
	}
	e.out = append(append(e.out, before...), `"apps":[`...)
	for i := range d.Apps {
		if i > 0 {
			e.out = append(e.out, ',')
		}
		e.app(encodedApp(d.Apps[i]))
	}
	return append(append(e.out, ']'), after...), e.err
}

// encodedApp lists the fields that appEncoder writes. The conversion from App stops compiling when App gains one.
type encodedApp struct {
	Name       string
	Bundle     Digest
	Size       int64
	Variables  map[string]any
	Secrets    []byte
	Unfit      string
	Activation Activation
}

type appEncoder struct {
	out []byte
	err error
	// The apps of a site mostly have the same few sets of values.
	recent [4]struct {
		values map[string]any
		text   []byte
	}
	next int
}

func (e *appEncoder) app(a encodedApp) {
	e.text(`{"name":`, a.Name)
	e.text(`,"bundle":`, string(a.Bundle))
	e.out = strconv.AppendInt(append(e.out, `,"size":`...), a.Size, 10)
	if len(a.Variables) > 0 {
		e.out = append(append(e.out, `,"variables":`...), e.variables(a.Variables)...)
	}
	if len(a.Secrets) > 0 {
		e.out = append(base64.StdEncoding.AppendEncode(append(e.out, `,"secrets":"`...), a.Secrets), '"')
	}
	if a.Unfit != "" {
		e.text(`,"unfit":`, a.Unfit)
	}
	if a.Activation != "" {
		e.text(`,"activation":`, string(a.Activation))
	}
	e.out = append(e.out, '}')
}

func (e *appEncoder) text(key, s string) {
	e.out = append(e.out, key...)
	for i := range len(s) {
		if c := s[i]; (c < 'a' || c > 'z') && (c < '-' || c > ':') {
			e.out = append(e.out, e.marshal(s)...)
			return
		}
	}
	e.out = append(append(append(e.out, '"'), s...), '"')
}

func (e *appEncoder) variables(values map[string]any) []byte {
	for _, known := range e.recent {
		if maps.EqualFunc(known.values, values, sameScalar) {
			return known.text
		}
	}
	slot := &e.recent[e.next%len(e.recent)]
	e.next++
	slot.values, slot.text = values, e.marshal(values)
	return slot.text
}

func (e *appEncoder) marshal(v any) []byte {
	text, err := json.Marshal(v)
	e.err = errors.Join(e.err, err)
	return text
}

func sameScalar(a, b any) bool {
	switch a.(type) {
	case string, bool, json.Number:
		return a == b
	}
	return false // it may not be comparable
}
