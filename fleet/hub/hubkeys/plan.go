// Package hubkeys replaces the hub's CAs, signing keys and age key in three steps: start, switch and finish.
//
// A step only saves a Plan, in one write. The plan holds every key that the hub needs in that phase, so the key files are
// a function of the plan. A hub writes them when it starts, before anything reads them, and again if it was killed
// meanwhile. The same file therefore also gives a hub from an older backup the present keys.
//
//	Phase     Serves and signs with   Also accepts   Sites are given
//	started   the old keys            the new keys   old and new
//	switched  the new keys            the old keys   the new keys; the old CA is named as retired
//	finished  the new keys            nothing else   the same
//
// While switched, the hub presents its new CA signed by the old one, so absent sites still connect and renew. Age keys
// are retired and not deleted: they open earlier releases and recordings, but no new push.
//
// Files, in the data directory: signing/rekey.json (the plan) and server/rekey-applied (the step whose files are
// written). A hub that has never been rekeyed has neither.
package hubkeys

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

// PlanFile is the plan's path in the data directory.
const PlanFile = "signing/rekey.json"

const format versioned.Format = 1

// Plan is the state of the hub's latest rekey. A nil Plan stands for a hub that has never been rekeyed.
type Plan struct {
	ID      string            `json:"id"`
	Phase   hubapi.RekeyPhase `json:"phase"`
	Changed time.Time         `json:"changed"`
	// HubID is what the hub's first CA made its ID. A parent has bound the region's token to that.
	HubID string `json:"hubID"`
	// Old is nil once the rekey is finished.
	Old *keySet `json:"old,omitempty"`
	New keySet  `json:"new"`
	// CrossCA is the new server CA, signed by the old one.
	CrossCA string `json:"crossCA,omitempty"`
	// RetiredCAs and RetiredAgeKeys are those of all finished rekeys.
	RetiredCAs     string   `json:"retiredCAs,omitempty"`
	RetiredAgeKeys []string `json:"retiredAgeKeys,omitempty"`
}

// Step names the plan's phase among all rekeys of the hub. It is empty for a nil plan.
func (p *Plan) Step() string {
	if p == nil {
		return ""
	}
	return p.ID + "-" + string(p.Phase)
}

// Mark is enrol.KeyChange.Mark. Finishing changes nothing that sites are given.
func (p *Plan) Mark() string {
	if p.phase() == hubapi.RekeyFinished {
		return p.ID + "-" + string(hubapi.RekeySwitched)
	}
	return p.Step()
}

func (p *Plan) phase() hubapi.RekeyPhase {
	if p == nil {
		return hubapi.RekeyNone
	}
	return p.Phase
}

// sets returns the keys in use, and those that are accepted besides, or nil.
func (p *Plan) sets() (inUse, other *keySet) {
	if p.Phase == hubapi.RekeyStarted {
		return p.Old, &p.New
	}
	return &p.New, p.Old
}

// advance returns the plan after the step that leads to a phase, or p itself if p is in that phase. present are the keys
// in the data directory.
func (p *Plan) advance(to hubapi.RekeyPhase, present keySet, now time.Time) (*Plan, error) {
	from := p.phase()
	if p != nil && !now.After(p.Changed) { // Changed orders plans, whatever the clocks of replicas say
		now = p.Changed.Add(time.Second)
	}
	switch {
	case from == to:
		return p, nil
	case to == hubapi.RekeyStarted && (from == hubapi.RekeyNone || from == hubapi.RekeyFinished):
		return p.start(present, now)
	case from == hubapi.RekeyNone || from == hubapi.RekeyFinished:
		return nil, remedy.Wrap(errors.New("no rekey of the hub is under way"), "begin with `atoll hub rekey start`")
	case to == hubapi.RekeyStarted:
		return nil, remedy.Wrap(errors.New("the hub has switched to new keys already"), "run `atoll hub rekey finish` before another rekey")
	case to == hubapi.RekeyFinished && from == hubapi.RekeyStarted:
		return nil, remedy.Wrap(errors.New("the hub still serves with its old keys"), "run `atoll hub rekey switch` first")
	}
	next, old := *p, *p.Old
	next.Phase, next.Changed, next.Old = to, now, &old
	for _, key := range present.AgeKeys { // the owner may have added one to the file meanwhile
		if !slices.Contains(old.AgeKeys, key) && !slices.Contains(p.New.AgeKeys, key) {
			old.AgeKeys = append(slices.Clone(old.AgeKeys), key)
		}
	}
	if to == hubapi.RekeyFinished {
		next.RetiredCAs, next.RetiredAgeKeys = p.RetiredCAs+old.ServerCA.Cert, slices.Concat(old.AgeKeys, p.RetiredAgeKeys)
		next.Old, next.CrossCA = nil, ""
	}
	return &next, nil
}

func (p *Plan) start(present keySet, now time.Time) (_ *Plan, err error) {
	next := &Plan{
		ID: strings.ToLower(rand.Text()[:10]), Phase: hubapi.RekeyStarted, Changed: now, Old: &present,
		HubID: enrol.Pin([]byte(present.ServerCA.Cert)),
	}
	if p != nil {
		next.HubID, next.RetiredCAs, next.RetiredAgeKeys = p.HubID, p.RetiredCAs, p.RetiredAgeKeys
	}
	if next.New, err = newKeySet(next.ID, now); err == nil {
		next.CrossCA, err = present.ServerCA.crossSign(next.New.ServerCA)
	}
	if err != nil {
		return nil, fmt.Errorf("make the hub's new keys: %w", err)
	}
	return next, nil
}

// Load reads the plan in a data directory, or returns nil if there is none.
func Load(dir string) (*Plan, error) {
	path := filepath.Join(dir, PlanFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the plan of the hub's rekey: %w", err)
	}
	return decode(path, data)
}

func (p *Plan) save(dir string) error {
	data, err := format.MarshalIndent(p)
	if err != nil {
		return err
	}
	return writeOrRemove(filepath.Join(dir, PlanFile), data)
}

// decode checks every key, so that a damaged plan never replaces good files.
func decode(name string, data []byte) (*Plan, error) {
	if err := format.Check(name, data); err != nil {
		return nil, err
	}
	var p Plan
	err := json.Unmarshal(data, &p)
	if err == nil {
		err = p.check()
	}
	if err != nil {
		return nil, remedy.Wrap(fmt.Errorf("%s is damaged: %w", name, err), "put the file back from the newest backup of the hub")
	}
	return &p, nil
}

func (p *Plan) check() error {
	underWay := p.Phase == hubapi.RekeyStarted || p.Phase == hubapi.RekeySwitched
	if p.ID == "" || (!underWay && p.Phase != hubapi.RekeyFinished) || underWay != (p.Old != nil) {
		return fmt.Errorf("its ID or its keys do not fit the phase %.20q", p.Phase)
	}
	_, retiredErr := parseCertificates(p.RetiredCAs)
	if !underWay {
		return errors.Join(retiredErr, p.New.check())
	}
	_, crossErr := parseCertificate(p.CrossCA)
	return errors.Join(retiredErr, crossErr, p.New.check(), p.Old.check())
}

// KeyChange returns what enrolment needs. urlRoots are the CAs of a load balancer.
func (p *Plan) KeyChange(urlRoots []byte) (c enrol.KeyChange, err error) {
	if p == nil {
		return c, nil
	}
	c.Mark, c.Switched = p.Mark(), p.Phase != hubapi.RekeyStarted
	retired := p.RetiredCAs
	if p.Phase == hubapi.RekeySwitched {
		retired += p.Old.ServerCA.Cert
	}
	if c.Retired, err = parseCertificates(retired); err != nil || p.Old == nil {
		return c, err
	}
	c.OldRoots = append([]byte(p.Old.ServerCA.Cert), urlRoots...)
	_, other := p.sets()
	if c.OtherAuthority, err = enrol.ParseAuthority([]byte(other.SiteCA)); err != nil {
		return c, err
	}
	c.OtherKey, err = parseSigningKey(other.Signing)
	return c, err
}

// DiskKeys returns the signing keys from which the hub derives its identities for disk shares, the one for new shares
// first. It is empty unless a rekey is under way.
func (p *Plan) DiskKeys() ([]ed25519.PrivateKey, error) {
	if p == nil || p.Old == nil {
		return nil, nil
	}
	newKey, newErr := parseSigningKey(p.New.Signing)
	oldKey, oldErr := parseSigningKey(p.Old.Signing)
	return []ed25519.PrivateKey{newKey, oldKey}, errors.Join(newErr, oldErr)
}
