package unlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// The modes.
const (
	ModeTPM   = "tpm"
	ModePeers = "peers"
)

// Disk is a vault in use by a node. Unlock comes first, then Configure, then Reconcile, all from one goroutine at a
// time. The other methods may be called at any time.
type Disk struct {
	Vault
	LAN LAN
	Hub HubClient
	Log *slog.Logger

	key       key
	seed      seed
	seedInTPM bool // this process has seen the TPM unseal or seal the stored seed
	hub       hubState

	mu       sync.Mutex // guards writes, and reads from other goroutines
	record   record
	identity diskkey.Identity
	unlocked bool
	wanted   string // the configured mode
	inForce  string // the mode that the TPM's content amounts to; empty if unknown
	problem  error  // of the last Reconcile
	deaf     error  // why Serve cannot listen
	petition petitionState
	conn     *net.UDPConn
	answers  chan []byte // nil unless askPeers is waiting
}

func (d *Disk) set(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
}

// Display returns what the last attempt to unlock has read.
func (d *Disk) Display() Display {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.record.Display
}

// Unlock tries once to recover the key and to mount the directories.
func (d *Disk) Unlock(ctx context.Context) error {
	r, err := d.read()
	if final(err) {
		return err
	}
	d.set(func() { d.record = r })
	text, _ := os.ReadFile(d.keyFile()) // readable after a restart, and after the owner has unlocked the disk
	k, ok := parseKey(text)
	with := "the key that the kernel holds"
	if !ok && err != nil {
		return err
	} else if !ok {
		if k, with, err = d.recoverKey(ctx); err != nil {
			return err
		}
	}
	d.key = k
	if err := errors.Join(d.useSeed(k.seed()), d.exclusively(func() error { return d.mount(k) })); err != nil {
		return err
	}
	d.set(func() { d.unlocked = true })
	d.Log.Info("the disk is unlocked", "with", with)
	return nil
}

func (d *Disk) useSeed(s seed) error {
	identity, err := diskkey.NewIdentity(s)
	d.set(func() { d.seed, d.identity = s, identity })
	return err
}

func (d *Disk) recoverKey(ctx context.Context) (k key, with string, err error) {
	if !d.seedInTPM {
		s, err := tpmAt(d.TPM).unseal(d.record.Seed)
		if err != nil {
			return k, "", remedy.Wrap(err, "enable the TPM, or return the disk to its own machine; or %s", useOwnerKey)
		}
		if err := d.useSeed(s); err != nil {
			return k, "", err
		}
		d.seedInTPM = true
	}
	share, err := tpmAt(d.TPM).share()
	if k, ok := d.seed.join(share); ok {
		d.set(func() { d.inForce = ModeTPM })
		return k, "the TPM", nil
	}
	if len(d.record.Peers) == 0 {
		if err == nil {
			err = errors.New("the TPM holds the share of a later installation")
		}
		return k, "", remedy.Wrap(err, useOwnerKey)
	}
	if k, from, ok := d.askPeers(ctx, d.record.Peers); ok {
		return k, "the TPM and node " + from.Name, nil
	}
	err = fmt.Errorf("no share came from %s", names(d.record.Peers))
	if len(d.record.Hub) > 0 {
		k, hubErr := d.askHub(ctx)
		if hubErr == nil {
			return k, "the TPM and the hub", nil
		}
		err = fmt.Errorf("%w, or from the hub (%s)", err, hubErr.Error())
	}
	return k, "", remedy.Wrap(err, "switch on another node of the site and check the cables; reinstall this node if it was removed; or %s", useOwnerKey)
}

func names(peers []peer) string {
	var list []string
	for _, p := range peers {
		list = append(list, p.Name)
	}
	return prose.List(list)
}
