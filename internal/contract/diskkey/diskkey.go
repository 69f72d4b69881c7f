// Package diskkey is the protocol by which a node with an encrypted disk gets its share from a peer or the hub.
//
// The node keeps the share on its own disk, in one envelope for each helper, and only that helper can open the
// envelope. A helper therefore stores no shares: it only decides whether the node still belongs to the site. The answer
// is encrypted for a key that exists for one request, so recorded traffic is useless to somebody who steals the node.
package diskkey

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
)

const (
	// ModeAnnotation, on a Node, is the mode in force: tpm or peers. An unencrypted node has none.
	ModeAnnotation = "atoll.dev/disk-encryption"
	// IDAnnotation is the ID of a node that is configured for mode peers.
	IDAnnotation = "atoll.dev/disk-id"
	// HubPath, followed by a site's name, returns the hub's ID to GET and answers a Request to POST.
	HubPath = "/v1/disk-shares/"
	// MaxMessageBytes bounds a request and an answer. Each fits in one datagram.
	MaxMessageBytes = 1200

	envelopeLabel = "atoll disk share v1 envelope "
	requestLabel  = "atoll disk share v1 request "
	answerLabel   = "atoll disk share v1 answer"
	keyBytes      = 32
)

// ID is the public part of an Identity: an Ed25519 key and an X25519 key, in base64.
type ID string

func (id ID) keys() (verify ed25519.PublicKey, encrypt []byte, err error) {
	raw, err := base64.RawURLEncoding.DecodeString(string(id))
	if err != nil || len(raw) != 2*keyBytes {
		return nil, nil, errors.New("the disk ID is malformed")
	}
	return raw[:keyBytes], raw[keyBytes:], nil
}

// Identity signs requests and opens envelopes.
type Identity struct {
	ID      ID
	sign    ed25519.PrivateKey
	decrypt hpke.PrivateKey
}

// NewIdentity derives an identity from a secret.
func NewIdentity(secret []byte) (Identity, error) {
	raw, err := hkdf.Key(sha256.New, secret, nil, "atoll disk share v1 identity", 2*keyBytes)
	if err != nil {
		return Identity{}, err
	}
	i := Identity{sign: ed25519.NewKeyFromSeed(raw[:keyBytes])}
	if i.decrypt, err = kem().DeriveKeyPair(raw[keyBytes:]); err != nil {
		return Identity{}, err
	}
	public := slices.Concat([]byte(i.sign[ed25519.SeedSize:]), i.decrypt.PublicKey().Bytes())
	i.ID = ID(base64.RawURLEncoding.EncodeToString(public))
	return i, nil
}

// Envelope encrypts share so that helper can return it to this identity, and to no other.
func (i Identity) Envelope(helper ID, share []byte) ([]byte, error) {
	_, to, err := helper.keys()
	if err != nil {
		return nil, err
	}
	return seal(to, envelopeLabel+string(i.ID), share)
}

// Request asks a helper to open an envelope.
type Request struct {
	Node      ID     `json:"node"`
	Envelope  []byte `json:"envelope"`
	ReplyKey  []byte `json:"replyKey"`
	Signature []byte `json:"signature"`
}

func (r Request) signed() []byte { return slices.Concat([]byte(requestLabel), r.ReplyKey, r.Envelope) }

// Ask returns a request, and the function that decrypts its answer. Anybody can make an answer, so the caller must
// check the share.
func (i Identity) Ask(envelope []byte) (Request, func(answer []byte) ([]byte, error), error) {
	reply, err := kem().GenerateKey()
	if err != nil {
		return Request{}, nil, err
	}
	r := Request{Node: i.ID, Envelope: envelope, ReplyKey: reply.PublicKey().Bytes()}
	r.Signature = ed25519.Sign(i.sign, r.signed())
	return r, func(answer []byte) ([]byte, error) { return open(reply, answerLabel, answer) }, nil
}

// Answer checks that r comes from r.Node, and returns the encrypted share. The caller decides whether to send it.
func (i Identity) Answer(r Request) ([]byte, error) {
	verify, _, err := r.Node.keys()
	if err != nil {
		return nil, err
	}
	if !ed25519.Verify(verify, r.signed(), r.Signature) {
		return nil, errors.New("the request's signature is wrong")
	}
	share, err := open(i.decrypt, envelopeLabel+string(r.Node), r.Envelope)
	if err != nil {
		return nil, fmt.Errorf("open the envelope: %w", err)
	}
	return seal(r.ReplyKey, answerLabel, share)
}

func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }

func seal(to []byte, label string, text []byte) ([]byte, error) {
	key, err := kem().NewPublicKey(to)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), text)
}

func open(key hpke.PrivateKey, label string, sealed []byte) ([]byte, error) {
	return hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(label), sealed)
}
