package unlock

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/remedy"
)

// Settings are the node's settings that bear on the vault. They can be read only after Unlock.
type Settings struct {
	Display
	Mode       string
	Recipients []string
}

// Configure applies the settings, and seals the key again if the TPM is a new one. A failing TPM is among the Problems
// and is no error, because the node can work until its next boot.
func (d *Disk) Configure(s Settings) error {
	next := d.record
	next.Display, next.Recipients = s.Display, s.Recipients
	if !slices.Equal(s.Recipients, d.record.Recipients) || !exists(d.ownerFile()) {
		if err := d.change(func() error { return d.wrapForOwner(d.key, s.Recipients) }); err != nil {
			return err
		}
	}
	if s.Mode != ModePeers {
		next.Peers, next.Hub = nil, nil
	}
	d.set(func() { d.wanted = s.Mode })
	d.apply(next)
	return nil
}

// Reconcile makes members the nodes that this node asks and answers, and repeats whatever has failed before.
func (d *Disk) Reconcile(ctx context.Context, members []Member) {
	next := d.record
	next.Peers, next.Route = nil, d.plainRoute()
	if d.wanted == ModePeers {
		next.Peers = d.peersFor(members)
	}
	d.apply(next) // before asking, so that two new peers can confirm each other
	next = d.record
	next.Peers = slices.Clone(next.Peers)
	for waiting := unconfirmed(next.Peers); len(waiting) > 0; waiting = unconfirmed(next.Peers) {
		_, from, ok := d.askPeers(ctx, waiting)
		if !ok {
			break
		}
		next.Peers[slices.IndexFunc(next.Peers, func(p peer) bool { return p.Name == from.Name })].Confirmed = true
	}
	if d.wanted == ModePeers {
		next.Hub = d.refreshHub(ctx)
		d.apply(next)
	}
}

func (d *Disk) peersFor(members []Member) (peers []peer) {
	for _, m := range members {
		if m.ID == d.identity.ID { // this node under any name: an envelope for itself would need no second node
			continue
		}
		if i := slices.IndexFunc(d.record.Peers, func(p peer) bool { return p.ID == m.ID }); i >= 0 {
			known := d.record.Peers[i]
			known.Member = m
			peers = append(peers, known)
			continue
		}
		envelope, _ := d.identity.Envelope(m.ID, d.key.share()) // a malformed ID shows as a peer that never confirms
		peers = append(peers, peer{Member: m, Envelope: envelope})
	}
	slices.SortFunc(peers, func(a, b peer) int { return cmp.Compare(a.Name, b.Name) })
	return peers
}

func unconfirmed(peers []peer) []peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return p.Confirmed })
}

// change runs f unless another process has destroyed the keys, which f would bring back.
func (d *Disk) change(f func() error) error {
	return d.exclusively(func() error {
		if _, err := d.read(); final(err) {
			return err
		}
		return f()
	})
}

// apply stores next, and keeps the share in the TPM exactly while no peer is confirmed. The share enters the TPM before
// the record changes and leaves afterwards, so the node can unlock after a power cut at any point.
func (d *Disk) apply(next record) {
	mode := ModeTPM
	if len(unconfirmed(next.Peers)) < len(next.Peers) {
		mode = ModePeers
	}
	if d.problem == nil && d.seedInTPM && mode == d.inForce && reflect.DeepEqual(next, d.record) {
		return
	}
	err := d.change(func() error {
		err := d.sealSeed(&next)
		if err == nil && mode == ModeTPM && d.inForce != ModeTPM {
			err = d.storeShare()
		}
		if !reflect.DeepEqual(next, d.record) { // even if the TPM fails, because a removed node must get no answer
			if err := d.write(next); err != nil {
				d.seedInTPM = false
				return err
			}
			d.set(func() { d.record = next })
		}
		if err == nil && mode == ModePeers && d.inForce != ModePeers {
			err = tpmAt(d.TPM).evict()
		}
		return err
	})
	if err != nil {
		mode = ""
		if d.problem == nil {
			d.Log.Error("the disk may stay locked after the next boot", "err", err)
		}
	} else if mode != d.inForce {
		d.Log.Info("disk encryption is in force", "mode", mode)
	}
	d.set(func() { d.problem, d.inForce = err, mode })
}

func (d *Disk) sealSeed(r *record) error {
	if d.seedInTPM {
		return nil
	}
	if has, err := tpmAt(d.TPM).unseal(r.Seed); err != nil || !bytes.Equal(has, d.seed) {
		again, err := tpmAt(d.TPM).seal(d.seed)
		if err != nil {
			return remedy.Wrap(err, checkTPM)
		}
		r.Seed = again
		d.Log.Info("the disk's key is now sealed by this machine's TPM")
	}
	d.seedInTPM = true
	return nil
}

func (d *Disk) storeShare() error {
	has, err := tpmAt(d.TPM).share()
	if bytes.Equal(has, d.key.share()) || (err != nil && !errors.Is(err, errNoShare)) {
		return err // replacing a good share would leave a moment without one
	}
	return tpmAt(d.TPM).store(d.key.share())
}

// State returns the mode in force, and this node's ID if the node is configured for mode peers.
func (d *Disk) State() (mode string, id diskkey.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.wanted == ModePeers {
		id = d.identity.ID
	}
	return cmp.Or(d.inForce, ModeTPM), id
}

// Problems returns what endangers the next boot, or gives less protection than the settings ask for.
func (d *Disk) Problems() (problems []error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.problem != nil {
		problems = append(problems, fmt.Errorf("the disk may stay locked after the next boot: %w", d.problem))
	}
	if d.wanted != ModePeers {
		return problems
	}
	if len(d.record.Peers) == 0 {
		problems = append(problems, remedy.Wrap(errors.New("the TPM alone unlocks this disk, because no other node is in mode peers"),
			"set disk-encryption to peers on another node, or to tpm on this one"))
	}
	if waiting := unconfirmed(d.record.Peers); len(waiting) > 0 {
		problems = append(problems, remedy.Wrap(fmt.Errorf("%s cannot unlock this disk yet", names(waiting)),
			"switch all nodes on, and allow port %d/udp between them", diskkey.Port))
	}
	for _, err := range []error{d.deaf, d.hub.problem} {
		if err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}
