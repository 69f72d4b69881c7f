// Package unlock encrypts a node's files with fscrypt, and recovers the key at each boot.
//
// A node has one random key. Two values, both derived from the key, together give it back: the seed, which is on disk
// and sealed by the TPM, and the share. In mode tpm the share is stored inside the TPM, where deleting really erases.
// In mode peers the share leaves the TPM once another node has proved that it can return it (package diskkey).
//
// The data directory carries the encryption policy itself, so no program can write to it while it is locked. Beside the
// data directory is the vault, with the suffix .vault:
//
//	keys.json  the sealed seed and the envelopes; writing it commits the setup, and every later step is repeatable
//	owner.age  the key, encrypted for the owner
//	host/      encrypted: the directories that are mounted over /etc/atoll and others, and the key for restarts
//	plain/     files that were in the data directory before the setup, until they have been moved
package unlock

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// Errors on which callers decide.
var (
	ErrNotEncrypted = errors.New("the data directory is not encrypted")
	ErrDestroyed    = errors.New("the disk's keys were destroyed")
)

// Vault locates the keys of one data directory.
type Vault struct {
	DataDir string
	Root    string // of the host's file system
	TPM     string // a device, or the socket of swtpm
}

// At returns the vault of a data directory on this machine, whether or not it exists.
func At(dataDir string) Vault {
	if resolved, err := filepath.EvalSymlinks(dataDir); err == nil {
		dataDir = resolved
	}
	return Vault{DataDir: filepath.Clean(dataDir), Root: "/", TPM: "/dev/tpmrm0"}
}

// pointerFile names the encrypted data directory, since the settings that would say so are encrypted too. The file
// also keeps a node whose data disk is not mounted from starting as a blank one.
const pointerFile = "etc/atoll/encrypted-data-dir"

// Installed returns the vault that this machine has been set up with, if any.
func Installed() (Vault, bool) {
	text, err := os.ReadFile("/" + pointerFile)
	if err != nil {
		return Vault{}, false
	}
	return At(strings.TrimSpace(string(text))), true
}

func (v Vault) dir() string        { return v.DataDir + ".vault" }
func (v Vault) recordFile() string { return filepath.Join(v.dir(), "keys.json") }
func (v Vault) ownerFile() string  { return filepath.Join(v.dir(), "owner.age") }
func (v Vault) hostDir() string    { return filepath.Join(v.dir(), "host") }
func (v Vault) keyFile() string    { return filepath.Join(v.hostDir(), "key") }

// Encrypted reports whether encryption has been set up, locked or not.
func (v Vault) Encrypted() bool { return exists(v.recordFile()) || exists(v.hostDir()) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Display is what a locked node needs to report its state.
type Display struct {
	Node string `json:"node,omitempty"`
	Page string `json:"page,omitempty"` // the status page's listen address; empty for none
}

// Member is another node of the site in mode peers.
type Member struct {
	Name    string     `json:"name"`
	ID      diskkey.ID `json:"id"`
	Address netip.Addr `json:"address"`
}

// peer is a member that this node asks and answers.
type peer struct {
	Member
	Envelope  []byte `json:"envelope"`
	Confirmed bool   `json:"confirmed,omitempty"` // the member has returned the share once
}

const recordFormat versioned.Format = 1

// record is keys.json.
type record struct {
	Display
	Recipients []string  `json:"recipients,omitempty"` // of owner.age
	Seed       sealed    `json:"seed,omitzero"`
	Peers      []peer    `json:"peers,omitempty"`
	Hub        []byte    `json:"hub,omitempty"`   // a hubRecord, encrypted with the seed because a proxy may have a password
	Route      *HubRoute `json:"route,omitempty"` // for a petition, when the TPM has lost the seed
	Destroyed  bool      `json:"destroyed,omitempty"`
}

func (v Vault) read() (r record, err error) {
	data, err := os.ReadFile(v.recordFile())
	if err != nil {
		return r, remedy.Wrap(fmt.Errorf("read the disk's keys: %w", err), "mount the disk that holds %s", v.dir())
	}
	if err := recordFormat.Check(v.recordFile(), data); err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return record{}, remedy.Wrap(fmt.Errorf("read %s: %w", v.recordFile(), err), useOwnerKey)
	}
	if r.Destroyed {
		return r, remedy.Wrap(ErrDestroyed, "to use this machine again, run atoll-uninstall.sh and install it as a new node")
	}
	return r, nil
}

// final reports whether an error of read forbids rebuilding the record from the key.
func final(err error) bool { return errors.Is(err, ErrDestroyed) || errors.Is(err, versioned.ErrNewer) }

func (v Vault) write(r record) error {
	data, err := recordFormat.MarshalIndent(r)
	if err != nil {
		return err
	}
	return replace(v.recordFile(), data)
}

// Check returns an error unless this binary understands the vault.
func (v Vault) Check() error {
	if !v.Encrypted() {
		return ErrNotEncrypted
	}
	_, err := v.read()
	return err
}

// exclusively runs f while no other process changes the vault.
func (v Vault) exclusively(f func() error) error {
	return withDir(v.dir(), func(dir *os.File) error {
		if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
			return fmt.Errorf("lock %s: %w", v.dir(), err)
		}
		return f()
	})
}

// Destroy erases every stored form of the key, the owner's included. The files stay readable until the machine is
// switched off. Destroy can be repeated. Errors: ErrNotEncrypted.
func (v Vault) Destroy() error {
	if !v.Encrypted() {
		return ErrNotEncrypted
	}
	return v.exclusively(func() error {
		var evicted error
		if r, err := v.read(); err == nil {
			// A TPM that cannot unseal the seed is broken, or holds the share of another disk.
			if _, err := tpmAt(v.TPM).unseal(r.Seed); err == nil {
				evicted = tpmAt(v.TPM).evict()
			}
		}
		return errors.Join(evicted, erase(v.ownerFile()), v.write(record{Destroyed: true}), erase(v.keyFile()))
	})
}

// replace writes a file and overwrites its former content.
func replace(path string, data []byte) error {
	return overwriteAfter(path, func() error { return atomicfile.Write(path, data, 0o600) })
}

// erase removes a file, if there is one, and overwrites its content.
func erase(path string) error {
	if !exists(path) {
		return nil
	}
	return overwriteAfter(path, func() error { return errors.Join(os.Remove(path), atomicfile.SyncDir(filepath.Dir(path))) })
}

// overwriteAfter zeroes a file only after unlink has taken its last name, so that no power cut leaves a zeroed file in
// use. Larger files than maxBytes are image archives and binaries.
func overwriteAfter(path string, unlink func() error) (err error) {
	const maxBytes = 4 << 20
	old, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return unlink()
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	if err := unlink(); err != nil {
		return err
	}
	var stat unix.Stat_t
	if err := unix.Fstat(int(old.Fd()), &stat); err != nil || stat.Nlink > 0 || stat.Size > maxBytes {
		return err
	}
	_, err = old.Write(make([]byte, stat.Size))
	return errors.Join(err, old.Sync())
}
