package backup

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Key encrypts and authenticates one repository.
type Key [32]byte

// DeriveKey returns the key of a site's repository. The derivation is one-way, so a holder of the result can neither
// open nor sign the site's snapshots.
func DeriveKey(site *age.X25519Identity) Key {
	return Key(mac([]byte(site.String()), "atoll backup key 1\n"))
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// ID names the key's repository at a destination. It is not secret.
func (k Key) ID() string { return hex.EncodeToString(mac(k[:], "atoll backup repository 1\n")[:8]) }

// StreamID keeps the names of claims from the destination.
func (k Key) StreamID(stream string) string {
	return hex.EncodeToString(mac(k[:], "atoll backup stream 1\n"+stream)[:8])
}

// ObjectKey returns the key that encrypts one object.
func (k Key) ObjectKey(preamble []byte, name string) []byte {
	return mac(k[:], "atoll backup object 1\n"+string(preamble)+name)
}

// String keeps the key out of logs.
func (Key) String() string { return "[redacted]" }

// Kinds of destination.
const (
	Hub       = "hub"
	S3        = "s3"
	Directory = "directory"
)

// Location says where a repository is. It holds no credentials.
type Location struct {
	Kind    string `json:"kind"`
	Address string `json:"address"`          // the site's name at the hub, the bucket's URL, or a path
	Region  string `json:"region,omitempty"` // of a bucket
}

func (l Location) String() string {
	if l.Kind == Hub {
		return "the hub"
	}
	return l.Address
}

// Ticket is all that another site needs to read one repository.
type Ticket struct {
	// Site is the site that writes the repository. Whoever passes a ticket on must compare it with the site that was
	// asked for, because a destination could present another site's ticket.
	Site     string
	Location Location
	Key      Key
}

const (
	ticketFormat = versioned.Format(1)
	// MaxTicketBytes limits a ticket, plain or sealed.
	MaxTicketBytes = 32 << 10
)

type ticketJSON struct {
	Site     string   `json:"site"`
	Location Location `json:"location"`
	Key      []byte   `json:"key"`
}

// Encode returns the plain form, which holds the key.
func (t Ticket) Encode() ([]byte, error) {
	return ticketFormat.Marshal(ticketJSON{t.Site, t.Location, t.Key[:]})
}

// DecodeTicket reads the plain form. Its errors quote no input.
func DecodeTicket(data []byte) (Ticket, error) {
	if err := ticketFormat.Check("the backups' ticket", data); err != nil {
		return Ticket{}, err
	}
	var t ticketJSON
	if len(data) > MaxTicketBytes || json.Unmarshal(data, &t) != nil || len(t.Key) != len(Key{}) {
		return Ticket{}, Damaged("the ticket", "cannot be parsed")
	}
	return Ticket{t.Site, t.Location, Key(t.Key)}, nil
}

// Seal encrypts the ticket for the owner's keys.
func (t Ticket) Seal(recipients []age.Recipient) ([]byte, error) {
	plain, err := t.Encode()
	if err != nil {
		return nil, err
	}
	var sealed bytes.Buffer
	w, err := age.Encrypt(&sealed, recipients...)
	if err != nil {
		return nil, fmt.Errorf("encrypt the backups' key for the owner: %w", err)
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return sealed.Bytes(), err
}

// ErrWrongKey means that a ticket is encrypted for other keys.
var ErrWrongKey = errors.New("the backups are encrypted for another key")

// OpenTicket decrypts what Seal returned. Errors: ErrWrongKey, ErrDamaged.
func OpenTicket(sealed []byte, identities []age.Identity) (Ticket, error) {
	r, err := age.Decrypt(bytes.NewReader(sealed), identities...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return Ticket{}, remedy.Wrap(ErrWrongKey, "give the secret key that belongs to one of spec.backups.recipients")
	}
	var plain []byte
	if err == nil {
		plain, err = io.ReadAll(io.LimitReader(r, MaxTicketBytes+1))
	}
	if err != nil {
		return Ticket{}, Damaged("the ticket", "cannot be decrypted")
	}
	return DecodeTicket(plain)
}
