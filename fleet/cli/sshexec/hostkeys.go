package sshexec

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/skeema/knownhosts"
	"golang.org/x/crypto/ssh"
	xknownhosts "golang.org/x/crypto/ssh/knownhosts"

	"github.com/atollhq/atoll/internal/remedy"
)

// HostKeys checks host keys against an OpenSSH known_hosts file.
type HostKeys struct {
	path      string
	acceptNew bool
	db        *knownhosts.HostKeyDB

	mu       sync.Mutex
	accepted map[string]ssh.PublicKey // by address, since the file was read
}

// OpenHostKeys reads a known_hosts file, which need not exist. With acceptNew, the key of a host that the file does not
// list is accepted and appended. A key that differs from a listed one is never accepted.
func OpenHostKeys(path string, acceptNew bool) (*HostKeys, error) {
	db, err := knownhosts.NewDB(path)
	if errors.Is(err, fs.ErrNotExist) {
		db, err = knownhosts.NewDB()
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("read the host keys: %w", err), "correct the file, or name another with --known-hosts")
	}
	return &HostKeys{path: path, acceptNew: acceptNew, db: db, accepted: map[string]ssh.PublicKey{}}, nil
}

// Accepted returns how many keys have been appended to the file.
func (h *HostKeys) Accepted() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.accepted)
}

// algorithms returns the lists of host key algorithms to offer, one list per connection attempt. A server presents only
// one of its keys, and a fingerprint does not say which type of key it belongs to.
func (h *HostKeys) algorithms(t Target) [][]string {
	ed25519 := []string{ssh.KeyAlgoED25519}
	ecdsa := []string{ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521}
	rsa := []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	all := append(append(ed25519[:1:1], ecdsa...), rsa...)
	if t.Fingerprint != "" {
		return [][]string{all, ecdsa, rsa}
	}
	return [][]string{append(h.db.HostKeyAlgorithms(t.knownAs()), all...)}
}

var errFingerprint = errors.New("the host key differs from the fingerprint in the file")

func (h *HostKeys) check(t Target, key ssh.PublicKey) error {
	address, presented := t.knownAs(), ssh.FingerprintSHA256(key)
	// The library wants a remote address that it can parse, though it matches by name. A tunnel has none.
	err := h.db.HostKeyCallback()(address, &net.TCPAddr{IP: net.IPv4zero}, key)
	var revoked *xknownhosts.RevokedError
	var unlisted *xknownhosts.KeyError
	switch {
	case errors.As(err, &revoked):
		return remedy.Wrap(fmt.Errorf("the host key %s is revoked in %s", presented, h.path), "give the machine new host keys")
	case t.Fingerprint == presented:
		return nil
	case t.Fingerprint != "":
		return remedy.Wrap(fmt.Errorf("%w: the machine presents %s", errFingerprint, presented),
			"check the address, and compare the key at the machine's console")
	case err == nil:
		return nil
	case !errors.As(err, &unlisted):
		return remedy.Wrap(fmt.Errorf("check the host key: %w", err), "check the machine's host certificate against %s", h.path)
	case len(unlisted.Want) > 0:
		return h.changed(address, presented)
	case !h.acceptNew:
		return remedy.Wrap(fmt.Errorf("the host key %s is unknown", presented),
			`put each machine's fingerprint in a column "host key", or trust the keys on first use with --accept-new-host-keys`)
	}
	return h.accept(address, key)
}

func (h *HostKeys) changed(address, presented string) error {
	return remedy.Wrap(fmt.Errorf("the host key has changed: the machine presents %s, and %s lists another", presented, h.path),
		"if the machine was reinstalled, run: ssh-keygen -f '%s' -R '%s'; otherwise another machine answers at this address",
		h.path, knownhosts.Normalize(address))
}

func (h *HostKeys) accept(address string, key ssh.PublicKey) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if earlier, ok := h.accepted[address]; ok {
		if presented := ssh.FingerprintSHA256(key); presented != ssh.FingerprintSHA256(earlier) {
			return h.changed(address, presented)
		}
		return nil
	}
	if err := appendLine(h.path, xknownhosts.Line([]string{address}, key)); err != nil {
		return remedy.Wrap(fmt.Errorf("record the host key: %w", err), "name a writable file with --known-hosts")
	}
	h.accepted[address] = key
	return nil
}

func appendLine(path, line string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if info, err := f.Stat(); err == nil && info.Size() > 0 {
		var last [1]byte
		if _, err := f.ReadAt(last[:], info.Size()-1); err == nil && last[0] != '\n' {
			line = "\n" + line
		}
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}
