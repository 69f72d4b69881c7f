package wire

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Paths of backups and disaster recovery, on the channel.
const (
	PathBackups  = "/v1/backups/"
	PathRecovery = "/v1/recovery" // POST a RecoveryReport; the answer is an Envelope of Orders
	// PathGuest, followed by a site's name, is that site's Desired with its secrets sealed to the caller.
	PathGuest = PathRecovery + "/guests/"
)

// Limits of the recovery documents.
const (
	MaxRecovery    = 1 << 20  // bytes of a RecoveryReport, and of the envelope of Orders
	MaxTicket      = 16 << 10 // bytes
	MaxOrders      = 16       // a site's own, and one for each guest
	MaxNotes       = 20
	MaxRolledBack  = 64
	MaxEmptyClaims = 128
)

// Action is what a site does with the apps of one site, which may be itself. An unknown action counts as ActionStop.
type Action string

// The actions. A site without an order runs its own apps, and stops those of a guest.
const (
	ActionStop    Action = "stop"    // run no pods, and keep all data
	ActionBackUp  Action = "backUp"  // stop, then make a backup
	ActionRestore Action = "restore" // stop, then bring back objects and volumes
	ActionRun     Action = "run"
	ActionRemove  Action = "remove" // delete a guest's namespaces: the data has gone elsewhere
)

// Orders are a site's part in restores, failovers and failbacks. They are level-triggered, like Desired.
type Orders struct {
	Site   string  `json:"site"`
	Nonce  string  `json:"nonce"` // of the RecoveryReport that this answers, so that old orders cannot be replayed
	Orders []Order `json:"orders,omitempty"`
	// BackUp asks for a backup, because the hub lacks the one that the site reports.
	BackUp bool `json:"backUp,omitempty"`
}

// Order is about the apps of one site.
type Order struct {
	ID     string `json:"id"`   // of the recovery
	Site   string `json:"site"` // whose apps; another site than the recipient is a guest
	Action Action `json:"action"`
	Reason string `json:"reason,omitempty"` // why the apps are stopped, for people

	// From is the site whose backup is restored. Ticket opens that backup, and is encrypted to the recipient's key for
	// secrets. Without a ticket the apps start on empty volumes.
	From   string    `json:"from,omitempty"`
	Ticket []byte    `json:"ticket,omitempty"`
	Before time.Time `json:"before,omitzero"` // newer backups are ignored; zero is no limit

	// Hosts renames a guest's host names; the key "" stands for Ingress rules without one. FromHosts is the same for the
	// place that the backup comes from.
	Hosts     map[string]string `json:"hosts,omitempty"`
	FromHosts map[string]string `json:"fromHosts,omitempty"`
	Skip      []string          `json:"skip,omitempty"` // apps of a guest that do not run
	// RolledBack are the assigned releases that had failed where the apps ran. A restore does not start them.
	RolledBack []RolledBack `json:"rolledBack,omitempty"`
	// NamesEmpty makes a restore refuse a backup that lacks a claim, unless the claim is expendable or in EmptyClaims,
	// under its name at home. A hub of 0.6 cannot name claims, and sets neither.
	NamesEmpty  bool     `json:"namesEmpty,omitempty"`
	EmptyClaims []string `json:"emptyClaims,omitempty"`
}

// RolledBack is a release of one app that has failed at a site.
type RolledBack struct {
	App    string `json:"app"`
	Key    string `json:"key"` // App.Key
	Reason string `json:"reason,omitempty"`
}

// Key is equal for two assignments of an app that put the same into a cluster. Sites store it.
func (a App) Key() string {
	if len(a.Variables) == 0 { // as the site decodes it
		a.Variables = nil
	}
	what := map[string]any{"bundle": a.Bundle, "variables": a.Variables}
	if a.Unfit != "" { // without it, the same may be right
		what["unfit"] = a.Unfit
	}
	text, err := Canonical(what)
	if err != nil {
		return string(a.Bundle)
	}
	return string(DigestOf(text))
}

// RecoveryReport is how a site asks for its orders. A site sends one only if Welcome.Orders is set, it has orders, or
// its ticket or its settings have changed.
type RecoveryReport struct {
	Nonce string `json:"nonce"`
	Blank bool   `json:"blank,omitempty"` // the site has never accepted a release
	// Ticket opens the site's own backups. It is encrypted to the owner's keys, so the hub cannot read it.
	Ticket   []byte          `json:"ticket,omitempty"`
	Progress []OrderProgress `json:"progress,omitempty"`
	Settings *NodeSettings   `json:"settings,omitempty"`
}

// OrderProgress says how far a site has carried out an Order.
type OrderProgress struct {
	ID     string `json:"id"`
	Site   string `json:"site"`
	Action Action `json:"action"`
	Done   bool   `json:"done,omitempty"` // for ActionRun: all apps run; Text names those that are behind
	Text   string `json:"text,omitempty"` // what the site is doing, or why that fails
	Failed bool   `json:"failed,omitempty"`
	// Unsaved are the claims for which ActionRestore is refused; see Order.NamesEmpty.
	Unsaved []string `json:"unsaved,omitempty"`
	// Restored is set once ActionRestore is done.
	Restored *Restored `json:"restored,omitempty"`
}

// Restored is what a site has brought back.
type Restored struct {
	Volumes      []RestoredVolume `json:"volumes,omitempty"`
	Objects      int              `json:"objects,omitempty"`
	ObjectsTaken time.Time        `json:"objectsTaken,omitzero"`
	Notes        []string         `json:"notes,omitempty"` // what was left out or set aside
	// Bundles are the apps' last healthy releases. The site may read their images for as long as the recovery lasts.
	Bundles []Digest `json:"bundles,omitempty"`
}

// RestoredVolume is one claim that was filled from a backup.
type RestoredVolume struct {
	Claim string    `json:"claim"` // NAMESPACE/NAME
	Taken time.Time `json:"taken"`
}

// Check bounds a report and cuts its texts to size.
func (r *RecoveryReport) Check() error {
	if len(r.Nonce) > 64 || len(r.Ticket) > MaxTicket || len(r.Progress) > MaxOrders {
		return errors.New("the recovery report exceeds its limits")
	}
	r.Settings.Clean()
	for i := range r.Progress {
		p := &r.Progress[i]
		if !ValidName(p.ID) || !ValidName(p.Site) {
			return fmt.Errorf("invalid progress of recovery %q", clip(p.ID))
		}
		p.Text, p.Unsaved = OneLine(p.Text), cleanClaims(p.Unsaved)
		if p.Restored == nil {
			continue
		}
		if len(p.Restored.Bundles) > MaxApps || slices.ContainsFunc(p.Restored.Bundles, func(d Digest) bool { return !d.Valid() }) {
			return fmt.Errorf("invalid bundles in recovery %s", p.ID)
		}
		p.Restored.Notes = p.Restored.Notes[:min(len(p.Restored.Notes), MaxNotes)]
		for j, note := range p.Restored.Notes {
			p.Restored.Notes[j] = OneLine(note)
		}
		for j, v := range p.Restored.Volumes {
			p.Restored.Volumes[j].Claim = OneLine(v.Claim)
		}
	}
	return nil
}

const ordersContext = "atoll orders 1\n"

// SealOrders signs o.
func SealOrders(o *Orders, key ed25519.PrivateKey) (Envelope, error) {
	payload, err := json.Marshal(o)
	if err != nil {
		return Envelope{}, fmt.Errorf("write the orders of %s: %w", o.Site, err)
	}
	signature := ed25519.Sign(key, slices.Concat([]byte(ordersContext), payload))
	return Envelope{Payload: payload, Signature: signature, KeyID: KeyID(key.Public().(ed25519.PublicKey))}, nil
}

// ReadOrders checks the signature, and that the orders answer this site's request. Errors: ErrSignature.
func ReadOrders(e Envelope, keys []PublicKey, site, nonce string) (Orders, error) {
	if !e.signedBy(keys, ordersContext) {
		return Orders{}, ErrSignature
	}
	var o Orders
	if err := Unmarshal(e.Payload, &o); err != nil {
		return Orders{}, fmt.Errorf("read the orders: %w", err)
	}
	if o.Site != site || o.Nonce != nonce {
		return Orders{}, errors.New("the orders answer another request")
	}
	invalid := func(one Order) bool { return !ValidName(one.ID) || !ValidName(one.Site) }
	if len(o.Orders) > MaxOrders || slices.ContainsFunc(o.Orders, invalid) {
		return Orders{}, errors.New("the orders are invalid")
	}
	return o, nil
}
