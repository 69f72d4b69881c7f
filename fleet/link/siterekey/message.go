package siterekey

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/remedy"
)

// Path takes a Signed check-in by POST, and returns a signed Answer. The site's channel cannot carry it: a thief may
// hold the channel, and a revoked site has none.
const Path = "/v1/rekey"

// Limits of what is read from a site or a user.
const (
	MaxBytes       = 128 << 10
	maxServers     = 32
	maxReasonBytes = 500
)

var (
	nodeName = regexp.MustCompile(`\A[a-z0-9]([a-z0-9_.-]{0,251}[a-z0-9])?\z`)
	codeForm = regexp.MustCompile(`\A[a-z2-9]{4}-[a-z2-9]{4}\z`)
)

// CheckIn is what one server reports.
type CheckIn struct {
	Certificate []byte            `json:"certificate"` // of the site, DER
	NodeKey     []byte            `json:"nodeKey"`     // a self-signed certificate, DER
	Node        string            `json:"node"`
	Members     map[uint64]string `json:"members"`           // names of the datastore's members, by ID
	NoOrders    bool              `json:"noOrders,omitzero"` // hub-reach is below admin

	// Order is the ID of the order that Progress, Refusal and CSR belong to.
	Order    string       `json:"order,omitempty"`
	Progress rekey.Status `json:"progress,omitzero"`
	Refusal  string       `json:"refusal,omitempty"` // why the rekey has not started
	// CSR endorses the site's new identity. Without an order, it announces a rekey that was started at the site.
	CSR []byte `json:"csr,omitempty"`
}

// Check applies the limits.
func (c CheckIn) Check() error {
	if !nodeName.MatchString(c.Node) || len(c.Members) > maxServers {
		return fmt.Errorf("a check-in needs a node name and at most %d members", maxServers)
	}
	for _, name := range c.Members {
		if len(name) > 300 {
			return errors.New("the name of a member is too long")
		}
	}
	return nil
}

// Signed is a CheckIn with two signatures over Text.
type Signed struct {
	CheckIn []byte `json:"checkIn"`
	Nonce   string `json:"nonce"`
	BySite  []byte `json:"bySite"`
	ByNode  []byte `json:"byNode"`
}

// Text is what the site key and the node key sign.
func (s Signed) Text() []byte {
	return []byte("atoll rekey check-in 1\n" + s.Nonce + "\n" + string(wire.DigestOf(s.CheckIn)))
}

// Answer has the open order, or the certificate of the identity that the hub has accepted, or neither.
type Answer struct {
	Order       *rekey.Request `json:"order,omitempty"`
	Certificate []byte         `json:"certificate,omitempty"`
}

// answerText includes the node's randomized signature, so a proxy that ends TLS cannot replay an order.
func (s Signed) answerText(payload []byte) []byte {
	request := sha256.Sum256(s.ByNode)
	return slices.Concat([]byte("atoll rekey answer 1\n"), request[:], payload)
}

// SealAnswer signs the answer to this check-in.
func (s Signed) SealAnswer(a Answer, key ed25519.PrivateKey) (wire.Envelope, error) {
	payload, err := json.Marshal(a)
	return wire.Envelope{Payload: payload, Signature: ed25519.Sign(key, s.answerText(payload))}, err
}

// OpenAnswer reads the answer to this check-in. Errors: wire.ErrSignature.
func (s Signed) OpenAnswer(e wire.Envelope, keys []wire.PublicKey) (a Answer, err error) {
	for _, k := range keys {
		if len(k.Key) == ed25519.PublicKeySize && ed25519.Verify(k.Key, s.answerText(e.Payload), e.Signature) {
			err = json.Unmarshal(e.Payload, &a)
			return a, err
		}
	}
	return a, wire.ErrSignature
}

// Request is the body of POST /v1/sites/NAME/rekey.
type Request struct {
	Without       []string `json:"without,omitempty"`
	Reason        string   `json:"reason"`
	KeepIngressCA bool     `json:"keepIngressCA,omitempty"`
	// Code names the new identity, as read at the site. With a code, node keys do not count.
	Code   string `json:"code,omitempty"`
	DryRun bool   `json:"dryRun,omitempty"`
}

// Check returns what is wrong with a request.
func (r Request) Check() error {
	switch {
	case strings.TrimSpace(r.Reason) == "":
		return remedy.Wrap(errors.New("a rekey needs a reason"), `add one for the audit log, such as --reason "n3 was stolen"`)
	case len(r.Reason) > maxReasonBytes || !utf8.ValidString(r.Reason) || strings.ContainsFunc(r.Reason, unicode.IsControl):
		return fmt.Errorf("the reason must be one line of at most %d bytes", maxReasonBytes)
	case len(r.Without) > maxServers:
		return fmt.Errorf("a rekey leaves out at most %d nodes", maxServers)
	case r.Code != "" && !codeForm.MatchString(r.Code):
		return remedy.Wrap(fmt.Errorf("%.40q is not a code", r.Code), "`atoll status` on a server of the site shows one such as 7k2m-9xqd")
	}
	for _, name := range r.Without {
		if !nodeName.MatchString(name) {
			return remedy.Wrap(fmt.Errorf("%.80q is not the name of a node", name), "`atoll fleet site show SITE` lists the nodes")
		}
	}
	return nil
}
