package sessions

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"

	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// infoFormat stays 1, so that an older replica can still list recordings.
	infoFormat versioned.Format = 1
	// chunkFormat 2 is encrypted. Without the new number, an older replica would replay an empty shell.
	chunkFormat versioned.Format = 2
)

// storedInfo hides only the command. The rest is in the audit trail anyway.
type storedInfo struct {
	session.Recording
	SealedCommand []byte `json:"sealedCommand,omitempty"`
}

type storedChunk struct {
	Events []session.Event `json:"events,omitempty"` // format 1
	Sealed []byte          `json:"sealed,omitempty"`
}

// codec encrypts rows with AES-256-GCM. The key depends on the row's name, so a row that is copied into another user's
// recording does not open.
type codec struct{ keys *secrets.Keyring }

func (c codec) ciphers(name string) (all []cipher.AEAD, err error) {
	keys, err := c.keys.Derive("atoll recording v1 " + name)
	for _, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		if err != nil {
			return nil, err
		}
		all = append(all, aead)
	}
	return all, err
}

func (c codec) seal(name string, v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	ciphers, err := c.ciphers(name)
	if err != nil {
		return nil, err
	}
	return ciphers[0].Seal(nil, nil, text, nil), nil
}

// open leaves into unchanged if nothing is sealed.
func (c codec) open(name string, sealed []byte, into any) error {
	ciphers, err := c.ciphers(name)
	if err != nil || sealed == nil {
		return err
	}
	for _, aead := range ciphers {
		if text, err := aead.Open(nil, nil, sealed, nil); err == nil {
			return json.Unmarshal(text, into)
		}
	}
	return remedy.Wrap(fmt.Errorf("decrypt recording %s: the row was altered, or the hub has another key", name),
		"restore the database and signing/secrets.key from backups of the same hub")
}

func (c codec) encodeInfo(r session.Recording) (_ []byte, err error) {
	stored := storedInfo{Recording: r}
	stored.Command = ""
	if stored.SealedCommand, err = c.seal(r.ID, r.Command); err != nil {
		return nil, err
	}
	return infoFormat.Marshal(stored)
}

func (c codec) encodeChunk(name string, events []session.Event) ([]byte, error) {
	sealed, err := c.seal(name, events)
	if err != nil {
		return nil, err
	}
	return chunkFormat.Marshal(storedChunk{Sealed: sealed})
}

func (c codec) decodeChunk(name string, body []byte) ([]session.Event, error) {
	var stored storedChunk
	err := decode(chunkFormat, name, body, &stored)
	if err == nil {
		err = c.open(name, stored.Sealed, &stored.Events)
	}
	return stored.Events, err
}
