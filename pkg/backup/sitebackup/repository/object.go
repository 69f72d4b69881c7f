package repository

import (
	"bytes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// An object is a preamble and two sections, head and body, which are sealed separately so that the head can be read
// without the body.
const (
	magic         = "atollbak"
	objectVersion = 1
	saltOffset    = len(magic) + 4
	lengthsOffset = saltOffset + 16
	preambleBytes = lengthsOffset + 8
	tagBytes      = chacha20poly1305.Overhead
)

// Nonces are fixed, because every object has a key of its own.
const (
	headSection byte = iota
	bodySection
)

func nonce(section byte) []byte {
	return append(make([]byte, chacha20poly1305.NonceSize-1), section)
}

// sealer encrypts and decrypts the objects of one repository.
type sealer struct{ backup.Key }

// cipher binds the object to its name, so that the destination cannot pass one object off as another.
func (k sealer) cipher(name string, preamble []byte) cipher.AEAD {
	aead, err := chacha20poly1305.New(k.ObjectKey(preamble[:preambleBytes], name))
	if err != nil {
		panic(err) // the key has the right length
	}
	return aead
}

func (k sealer) seal(name string, head, body []byte) []byte {
	object := make([]byte, preambleBytes, preambleBytes+len(head)+len(body)+2*tagBytes)
	copy(object, magic)
	binary.BigEndian.PutUint32(object[len(magic):], objectVersion)
	_, _ = rand.Read(object[saltOffset:lengthsOffset]) // never fails
	binary.BigEndian.PutUint32(object[lengthsOffset:], uint32(len(head)))
	binary.BigEndian.PutUint32(object[lengthsOffset+4:], uint32(len(body)))
	aead := k.cipher(name, object)
	return aead.Seal(aead.Seal(object, nonce(headSection), head, nil), nonce(bodySection), body, nil)
}

// layout returns where the head and the whole object end, according to the preamble. Nothing is authenticated yet.
func layout(name string, object []byte) (headEnd, end int64, err error) {
	if len(object) < preambleBytes || !bytes.HasPrefix(object, []byte(magic)) {
		return 0, 0, backup.Damaged(name, "is not a backup object")
	}
	if v := binary.BigEndian.Uint32(object[len(magic):]); v != objectVersion {
		return 0, 0, remedy.Wrap(fmt.Errorf("%s is damaged or was %w: it has format %d", name, versioned.ErrNewer, v),
			"use the version of atoll that made the backup, or a later one")
	}
	headEnd = int64(preambleBytes+tagBytes) + int64(binary.BigEndian.Uint32(object[lengthsOffset:]))
	end = headEnd + tagBytes + int64(binary.BigEndian.Uint32(object[lengthsOffset+4:]))
	if end > backup.MaxObjectBytes {
		return 0, 0, backup.Damaged(name, "claims to have %d bytes", end)
	}
	return headEnd, end, nil
}

// openHead needs only the beginning of an object. It also returns the length that the whole object must have.
func (k sealer) openHead(name string, object []byte) (head []byte, sizeBytes int64, err error) {
	headEnd, end, err := layout(name, object)
	if err != nil {
		return nil, 0, err
	}
	if int64(len(object)) < headEnd {
		return nil, 0, backup.Damaged(name, "is truncated")
	}
	if head, err = k.cipher(name, object).Open(nil, nonce(headSection), object[preambleBytes:headEnd], nil); err != nil {
		return nil, 0, backup.Damaged(name, "fails authentication")
	}
	return head, end, nil
}

// open authenticates a whole object.
func (k sealer) open(name string, object []byte) (head, body []byte, err error) {
	head, end, err := k.openHead(name, object)
	if err != nil {
		return nil, nil, err
	}
	if int64(len(object)) != end {
		return nil, nil, backup.Damaged(name, "has %d bytes instead of %d", len(object), end)
	}
	sealed := object[preambleBytes+len(head)+tagBytes:]
	if body, err = k.cipher(name, object).Open(nil, nonce(bodySection), sealed, nil); err != nil {
		return nil, nil, backup.Damaged(name, "fails authentication")
	}
	return head, body, nil
}
