// Package sitemove is the protocol between a site and the two hubs of a move. fleet/hub/regions/move/DESIGN.md has the
// steps and what holds after an interruption.
package sitemove

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const (
	// Path takes a Signed at a hub. At a site, over the channel, it takes a Notice.
	Path = "/v1/move"
	// MaxBytes limits every message.
	MaxBytes = 1 << 20

	maxRootsBytes = 64 << 10
	// maxCounter is far beyond any real epoch, generation or Unix time, and far below an overflow.
	maxCounter = 1 << 36
)

// Order tells a site where to go.
type Order struct {
	// Epoch names the move and orders the moves of a site. It follows the time, so a restored hub repeats none.
	Epoch int64  `json:"epoch"`
	Hub   string `json:"hub"`   // the URL that sites use
	Roots []byte `json:"roots"` // the CAs of that URL, in PEM
}

// Check returns what is wrong with an order.
func (o Order) Check() error {
	if o.Epoch < 1 || o.Epoch > maxCounter || len(o.Roots) == 0 || len(o.Roots) > maxRootsBytes {
		return errors.New("the move has no valid epoch, or no valid CA")
	}
	if u, err := url.Parse(o.Hub); err != nil || u.Host == "" || o.Hub != "https://"+u.Host {
		return fmt.Errorf("%.100q is not the URL of a hub", o.Hub)
	}
	return nil
}

// Notice tells a connected site that an order waits. A new revision ends the site's backoff.
type Notice struct {
	Revision int64 `json:"revision"`
}

// Step is what a site requests.
type Step string

// The steps, in order.
const (
	Ask    Step = "ask"    // the old hub answers with the order, if there is one
	Arrive Step = "arrive" // the new hub compares the apps, and answers with a wire.Enrolled
	Take   Step = "take"   // the old hub gives the site up; the move can no longer be cancelled
)

// Request is a site's message.
type Request struct {
	Step      Step   `json:"step"`
	Site      string `json:"site"`
	Challenge string `json:"challenge"` // random, so that an old answer cannot be replayed
	Epoch     int64  `json:"epoch,omitempty"`
	// Problem, with Ask, is why the site's last attempt failed.
	Problem string `json:"problem,omitempty"`
	// Taken, with Arrive, says that the old hub has given the site up. A comparison could then only strand the site.
	Taken    bool     `json:"taken,omitempty"`
	Assigned Assigned `json:"assigned,omitzero"`
}

// Assigned is the desired state that a site has accepted from its old hub.
type Assigned struct {
	Generation int64     `json:"generation"`
	IssuedAt   time.Time `json:"issuedAt"`
	Apps       []App     `json:"apps,omitempty"`
}

// Freeze returns what a site is assigned, and keeps the site from accepting a release or writing a backup until thaw.
type Freeze func() (assigned Assigned, thaw func(mayHaveLeft bool), err error)

// Decode reads and checks a request.
func Decode(data []byte) (r Request, err error) {
	if err := wire.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("read the request: %w", err)
	}
	if !wire.ValidName(r.Site) || (r.Step != Ask && r.Step != Arrive && r.Step != Take) {
		return r, errors.New("the request names no site, or an unknown step")
	}
	if a := r.Assigned; a.Generation < 0 || a.Generation > maxCounter || a.IssuedAt.Unix() > maxCounter {
		return r, errors.New("the request has an invalid generation")
	}
	r.Problem = wire.OneLine(r.Problem)
	return r, CheckApps(r.Assigned.Apps)
}

// Signed is a Request with the proof that its sender has the site's key.
type Signed struct {
	Request     []byte `json:"request"`
	Certificate []byte `json:"certificate"` // DER; only its key counts, since the new hub does not know the old CA
	Nonce       string `json:"nonce"`       // from the hub
	Signature   []byte `json:"signature"`   // over Text
}

// Text is what the site signs.
func (s Signed) Text() []byte {
	return []byte("atoll move 1\n" + s.Nonce + "\n" + string(wire.DigestOf(s.Request)))
}

// Answer is the old hub's answer to Ask and Take.
type Answer struct {
	Order *Order `json:"order,omitempty"`
	Taken bool   `json:"taken,omitempty"`
	Wait  string `json:"wait,omitempty"` // why the hub does not give the site up now
}

func (s Signed) answerText(payload []byte) []byte {
	return append([]byte("atoll move answer 1\n"+string(wire.DigestOf(s.Text()))+"\n"), payload...)
}

// SealAnswer signs the answer to this request, so that a load balancer that ends TLS cannot send a site elsewhere.
func (s Signed) SealAnswer(a Answer, key ed25519.PrivateKey) (wire.Envelope, error) {
	payload, err := json.Marshal(a)
	return wire.Envelope{Payload: payload, Signature: ed25519.Sign(key, s.answerText(payload))}, err
}

// OpenAnswer reads the answer to this request. Errors: wire.ErrSignature.
func (s Signed) OpenAnswer(e wire.Envelope, keys []wire.PublicKey) (a Answer, err error) {
	for _, k := range keys {
		if len(k.Key) == ed25519.PublicKeySize && ed25519.Verify(k.Key, s.answerText(e.Payload), e.Signature) {
			if err = json.Unmarshal(e.Payload, &a); err == nil && a.Order != nil {
				err = a.Order.Check()
			}
			return a, err
		}
	}
	return a, wire.ErrSignature
}
