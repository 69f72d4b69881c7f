package snapshot

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"os"

	"filippo.io/age"
)

// Write makes a snapshot, for tests that want strange ones.
func Write(h Header, files []File, saved *os.File, to age.Recipient, signer ed25519.PrivateKey) ([]byte, error) {
	var out bytes.Buffer
	_, _ = saved.Seek(0, 0)
	err := write(context.Background(), &out, h, files, saved, sealWith{[]age.Recipient{to}, signer})
	return out.Bytes(), err
}

// Resign gives the pieces of a snapshot another header and signature, as somebody without its key can.
func Resign(old []byte, change func(*Header), signer ed25519.PrivateKey) ([]byte, error) {
	o, err := newOpener(bytes.NewReader(old))
	if err != nil {
		return nil, err
	}
	h := o.Header
	change(&h)
	var out bytes.Buffer
	s, err := newSealer(&out, h)
	if err != nil {
		return nil, err
	}
	var inner bytes.Buffer
	if _, err := inner.ReadFrom(o); err != nil {
		return nil, err
	}
	if _, err := s.Write(inner.Bytes()); err != nil {
		return nil, err
	}
	err = s.seal(signer)
	return out.Bytes(), err
}

// ReadArchive reads what is inside.
func ReadArchive(data []byte, h Header, dir string) error {
	return readArchive(bytes.NewReader(data), h, dir)
}
