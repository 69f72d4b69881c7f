// Package spare is how a blank machine gets a site's token without a person typing it.
//
// The machine makes an age key, checks in at the hub, and shows a code that is derived from the public key. When an
// operator approves the code, the site (or, for a new site, the operator's client) encrypts a Grant to that key. The
// hub keeps the ciphertext until the machine has installed its node.
package spare

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// Path at the hub takes a CheckIn by POST without credentials, and gives users the Seed by GET.
	Path = "/v1/spares"
	// SitePath is the stream on which a site answers a Request, given as JSON in Header, with a sealed Grant.
	SitePath = "/v1/sessions/spare"
	Header   = "Atoll-Spare"

	MaxGrantBytes = 32 << 10
	// ApprovalLifetime is how long the hub keeps a Grant.
	ApprovalLifetime = 24 * time.Hour

	grantFormat versioned.Format = 1
)

// Seed is all that an installer image knows of its hub.
type Seed struct {
	Hub   string `json:"hub"`
	Roots []byte `json:"roots"` // PEM
}

// CheckIn is what a machine sends while it waits.
type CheckIn struct {
	Recipient string `json:"recipient"`
	Hardware  string `json:"hardware,omitempty"`
	Problem   string `json:"problem,omitempty"` // of the last installation
	Installed bool   `json:"installed,omitempty"`
}

// Answer has a sealed Grant once the machine is approved.
type Answer struct {
	Grant []byte `json:"grant,omitempty"`
}

// Record is what the hub stores of a machine, besides its entry in the waiting room.
type Record struct {
	Recipient string    `json:"recipient"`
	Grant     []byte    `json:"grant,omitempty"`
	Expires   time.Time `json:"expires,omitzero"` // of the Grant
}

// Request asks a site for a Grant.
type Request struct {
	Recipient string `json:"recipient"`
	Site      string `json:"site"`
	Node      string `json:"node"`
	User      string `json:"user"`
}

// Grant makes a machine a server of a site.
type Grant struct {
	Site  string            `json:"site"`
	Node  string            `json:"node"`
	Token string            `json:"token"`
	Flags map[string]string `json:"flags,omitempty"`
}

// KeyHash identifies a machine in the waiting room. No site's key has such a hash, so an approved machine cannot use its
// approval to enrol as the site itself.
func KeyHash(recipient string) string {
	sum := sha256.Sum256([]byte("atoll spare 1\n" + recipient))
	return hex.EncodeToString(sum[:])
}

var (
	namePattern  = regexp.MustCompile(`\A[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?\z`)
	valuePattern = regexp.MustCompile(`\A[ -~]*\z`)
)

func (g Grant) check() error {
	if !namePattern.MatchString(g.Site) || !namePattern.MatchString(g.Node) {
		return fmt.Errorf("site %.80q, node %.80q: names have only lower-case letters, digits, dashes and dots", g.Site, g.Node)
	}
	if g.Token == "" || !valuePattern.MatchString(g.Token) {
		return errors.New("the token is missing or malformed")
	}
	for name, value := range g.Flags {
		if !namePattern.MatchString(name) || !valuePattern.MatchString(value) {
			return fmt.Errorf("the setting %.80q is malformed", name)
		}
	}
	return nil
}

// Args returns the arguments for install.sh, which do not include the token.
func (g Grant) Args() []string {
	args := []string{"server", "--node-name=" + g.Node}
	for _, name := range slices.Sorted(maps.Keys(g.Flags)) {
		args = append(args, "--"+name+"="+g.Flags[name])
	}
	return args
}

// Seal encrypts the grant to a machine's public key.
func (g Grant) Seal(recipient string) ([]byte, error) {
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		return nil, fmt.Errorf("read the machine's key: %w", err)
	}
	plain, err := grantFormat.Marshal(g)
	if err = errors.Join(err, g.check()); err != nil {
		return nil, err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, to)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return sealed.Bytes(), err
}

// Open decrypts and checks a grant.
func Open(sealed []byte, key age.Identity) (Grant, error) {
	r, err := age.Decrypt(bytes.NewReader(sealed), key)
	if err != nil {
		return Grant{}, err
	}
	plain, err := io.ReadAll(io.LimitReader(r, MaxGrantBytes))
	if err != nil {
		return Grant{}, err
	}
	return parse(plain)
}

func parse(plain []byte) (g Grant, err error) {
	if err := grantFormat.Check("the approval", plain); err != nil {
		return g, err
	}
	if err := json.Unmarshal(plain, &g); err != nil {
		return g, err
	}
	return g, g.check()
}
