package rekey

import (
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Below the data directory. No snapshot includes these.
const (
	identityFile  = "agent/cred/rekey.key"
	stagedFile    = "agent/cred/rekey-staged.json"
	committedFile = "agent/cred/rekey-committed.json"
	scratchDir    = "agent/cred/rekey-scratch"
)

// Disk is one node's keys.
type Disk struct {
	DataDir   string
	Agent     bool
	Clock     *pki.Clock
	Addresses func() []netip.Addr // for an agent's certificates
	// Discovers is set on an agent that finds its servers by a site token. No other agent gets the new token.
	Discovers bool

	mu sync.Mutex
}

// Description is what the leader needs to know of a node.
type Description struct {
	ServerCA  string `json:"serverCA"`  // the fingerprint of the CA in use
	Recipient string `json:"recipient"` // the age key for which a Delivery is sealed

	// Agents only. Their private keys were never on a server, and stay.
	Requests  pki.NodeRequests `json:"requests,omitzero"`
	Addresses []netip.Addr     `json:"addresses,omitempty"`
	Discovers bool             `json:"discovers,omitempty"`
}

// Delivery carries the new keys to one node.
type Delivery struct {
	Revision int64  `json:"revision"` // of the record; orders the leaders' attempts
	Sealed   []byte `json:"sealed"`
}

// journal holds complete files, so that installing them depends on nothing that an interrupted attempt has changed.
type journal struct {
	Revision int64             `json:"revision"`
	ServerCA []byte            `json:"serverCA"` // PEM
	Files    map[string][]byte `json:"files"`    // by path below the data directory
}

func (d *Disk) path(name string) string { return filepath.Join(d.DataDir, name) }

// Describe creates the node's age key on first use.
func (d *Disk) Describe() (Description, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	identity, err := d.identity()
	if err != nil {
		return Description{}, err
	}
	ca, err := os.ReadFile(pki.PathsIn(d.DataDir).AgentServerCA)
	out := Description{ServerCA: fingerprint(ca), Recipient: identity.Recipient().String()}
	if err != nil || !d.Agent {
		return out, err
	}
	keys, err := pki.LoadNodeKeys(d.DataDir)
	if err != nil {
		return out, err
	}
	out.Addresses, out.Discovers = d.Addresses(), d.Discovers
	out.Requests, err = keys.Requests()
	return out, err
}

func (d *Disk) identity() (*age.X25519Identity, error) {
	text, err := os.ReadFile(d.path(identityFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	identity, err := age.ParseX25519Identity(string(text))
	if err == nil {
		return identity, nil
	}
	if identity, err = age.GenerateX25519Identity(); err != nil { // nothing stored depends on a lost key
		return nil, err
	}
	return identity, atomicfile.Write(d.path(identityFile), []byte(identity.String()), 0o600)
}

// Stage stores new keys beside those in use.
func (d *Disk) Stage(delivery Delivery) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := os.Stat(d.path(committedFile)); err == nil {
		return errors.New("the node is restarting for an earlier rekey")
	}
	if staged, err := d.read(stagedFile); err == nil && staged.Revision > delivery.Revision {
		return errors.New("the node has the keys of a later attempt")
	}
	keys, err := d.unseal(delivery.Sealed)
	if err != nil {
		return fmt.Errorf("decrypt the new keys: %w", err)
	}
	staged, err := d.render(keys)
	if err != nil {
		return fmt.Errorf("stage the new keys: %w", err)
	}
	staged.Revision = delivery.Revision
	data, err := format.Marshal(staged)
	if err != nil {
		return err
	}
	return atomicfile.Write(d.path(stagedFile), data, 0o600)
}

// read returns the zero journal for a missing file.
func (d *Disk) read(name string) (j journal, err error) {
	data, err := os.ReadFile(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	} else if err != nil {
		return j, err
	}
	if err := format.Check(d.path(name), data); err != nil {
		return j, err
	}
	if json.Unmarshal(data, &j) != nil {
		return j, remedy.Wrap(fmt.Errorf("the new keys in %s are damaged", d.path(name)),
			"remove the data directory of this node, and let the node join with the site's new token")
	}
	return j, nil
}

// Commit returns ErrRestart if the staged keys are those of the CA with this fingerprint, and otherwise does nothing.
func (d *Disk) Commit(serverCA string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	staged, err := d.read(stagedFile)
	if err != nil || serverCA == "" || fingerprint(staged.ServerCA) != serverCA {
		return err
	}
	if err := os.Rename(d.path(stagedFile), d.path(committedFile)); err != nil {
		return err
	}
	return ErrRestart
}

// Install puts committed keys in place. Call it at every start, before anything reads a key.
func (d *Disk) Install() error {
	committed, err := d.read(committedFile)
	if err != nil || committed.Files == nil {
		return err
	}
	dir := filepath.Dir(d.path(committedFile))
	if err := atomicfile.SyncDir(dir); err != nil { // the commit must be durable before the first file changes
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(committed.Files)) {
		mode := fs.FileMode(0o600)
		if strings.HasSuffix(name, ".crt") {
			mode = 0o644
		}
		if err := writeFile(d.path(name), committed.Files[name], mode); err != nil {
			return remedy.Wrap(fmt.Errorf("install the site's new keys: %w", err), "make room on the disk, and start atoll again")
		}
	}
	if err := os.Remove(d.path(committedFile)); err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

func writeFile(path string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, data, mode)
}

// fingerprint equals pki.Hash of the first certificate, and is empty if there is none.
func fingerprint(certPEM []byte) string {
	block, _ := pem.Decode(certPEM)
	if block == nil {
		return ""
	}
	return digest(string(block.Bytes))
}

func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
