// Package siterekey decides which new identity the hub accepts for a site whose old identity a thief may hold.
//
// Each server checks in with its node key, which never leaves that server. The hub accepts the identity that every
// known server endorses, except the servers that the user has named. A thief can add servers to the record, but can
// neither change nor retire the entry of a real server, so the most that a thief achieves is a disagreement. The user
// then settles it with a code that is read at the site.
//
// The package is pure. fleet/link/enrol stores the Record with the site's key, and changes both in one transaction.
package siterekey

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// Record is what the hub knows of a site's servers and of its latest rekey.
type Record struct {
	Servers []Server `json:"servers,omitempty"` // in the order of their last check-ins
	// Incomplete is set when a server could not be recorded. That server may be the only real one.
	Incomplete bool   `json:"incomplete,omitempty"`
	Order      *Order `json:"order,omitempty"`
}

// Server is the last check-in of one node key.
type Server struct {
	Name     string            `json:"name"` // at the first check-in, so a stolen server cannot escape its name
	Key      string            `json:"key"`  // SHA-256, in hex
	Members  map[uint64]string `json:"members,omitempty"`
	Late     bool              `json:"late,omitempty"` // first seen after the site was revoked
	NoOrders bool              `json:"noOrders,omitempty"`
	Rekeyed  bool              `json:"rekeyed,omitempty"`  // has a new identity
	Endorses string            `json:"endorses,omitempty"` // that identity, if it satisfies the order
}

// Order is a user's request and its progress.
type Order struct {
	Request
	ID       string       `json:"id"`
	By       string       `json:"by"`
	Ordered  time.Time    `json:"ordered"`
	Accepted time.Time    `json:"accepted,omitzero"` // when the new identity became the site's
	Finished time.Time    `json:"finished,omitzero"`
	Progress rekey.Status `json:"progress,omitzero"`
	Refusal  string       `json:"refusal,omitempty"`
	// Replace lists the fleet secrets that the site had.
	Replace []string `json:"replace,omitempty"`
}

// Clone returns a record that can be changed. r may be nil.
func (r *Record) Clone() *Record {
	if r == nil {
		return &Record{}
	}
	c := &Record{Servers: slices.Clone(r.Servers), Incomplete: r.Incomplete}
	if r.Order != nil {
		c.Order = new(*r.Order)
	}
	return c
}

// Open reports whether an order waits for the site's new identity. r may be nil.
func (r *Record) Open() bool { return r != nil && r.Order != nil && r.Order.Accepted.IsZero() }

// memberID is derived as in pkg/formation/identity.
func (s Server) memberID() uint64 {
	id, _ := strconv.ParseUint(s.Key[:min(16, len(s.Key))], 16, 64) // 0 is nobody's ID
	return id
}

func (s Server) lists(other Server) bool {
	_, ok := s.Members[other.memberID()]
	return ok
}

// retired reports whether most members of a server's own datastore have since reported that the server is gone. An
// excluded member counts towards that majority, because its report cannot be trusted either way, but never decides alone.
func (r *Record) retired(i int, without []string) bool {
	s, witnesses, excluded := r.Servers[i], 0, 0
	for j, other := range r.Servers {
		switch {
		case j == i || !s.lists(other):
		case slices.Contains(without, other.Name) || slices.Contains(without, s.Members[other.memberID()]):
			excluded++
		case j > i && !other.lists(s):
			witnesses++
		}
	}
	return witnesses > 0 && witnesses+excluded > len(s.Members)/2
}

// survivors returns the servers that have to endorse the new identity.
func (r *Record) survivors(without []string) (found []Server) {
	for i, s := range r.Servers {
		if !slices.Contains(without, s.Name) && !r.retired(i, without) {
			found = append(found, s)
		}
	}
	return found
}

// doubt says why node keys cannot settle the order, or is empty.
func (r *Record) doubt() string {
	survivors := r.survivors(r.Order.Without)
	switch {
	case r.Incomplete:
		return fmt.Sprintf("more than %d node keys have claimed to be servers of the site", maxServers)
	case !slices.ContainsFunc(survivors, func(s Server) bool { return !s.Late }):
		return "the hub knew no node key of a remaining server before the site was revoked"
	}
	for _, s := range survivors {
		for _, other := range survivors {
			if s.Endorses != "" && other.Endorses != s.Endorses && !s.lists(other) {
				return fmt.Sprintf("a server named %s has checked in with the site's identity, and is not in the datastore of %s", other.Name, s.Name)
			}
		}
	}
	return ""
}

// ErrExcluded refuses a server that the open order leaves out.
var ErrExcluded = errors.New("this node is left out of the site's rekey")

// Proven is a check-in whose signatures hold.
type Proven struct {
	CheckIn
	Key            string // hash of NodeKey
	Identity, Code string // of the CSR, if there is one
	Revoked        bool   // the site's present key
}

// Take records a check-in, and reports whether its identity becomes the site's now. Errors: ErrExcluded.
func (r *Record) Take(c Proven, now time.Time) (accepted bool, err error) {
	s := Server{Name: c.Node, Key: c.Key, Late: c.Revoked}
	if i := slices.IndexFunc(r.Servers, func(known Server) bool { return known.Key == c.Key }); i >= 0 {
		s.Name, s.Late = r.Servers[i].Name, r.Servers[i].Late
	}
	if r.Open() && slices.Contains(r.Order.Without, s.Name) {
		return false, ErrExcluded
	}
	s.Members, s.NoOrders, s.Rekeyed = c.Members, c.NoOrders, c.Identity != ""
	ordered := r.Open() && c.Order == r.Order.ID
	if ordered {
		s.Endorses = c.Identity
	}
	r.put(s)
	switch o := r.Order; {
	case c.Progress.ID == "" && c.Refusal == "": // only the leader reports
	case ordered:
		o.Progress, o.Refusal = c.Progress, wire.OneLine(c.Refusal)
	case o != nil && !r.Open() && o.Finished.IsZero() && c.Refusal == "":
		if o.Progress = c.Progress; !c.Progress.Active() {
			o.Finished = now
		}
	}
	if s.Endorses == "" || !r.agrees(c) {
		return false, nil
	}
	// Whatever else is in the record was proven with the old identity. The real servers check in again with the new one.
	s.Late, s.Rekeyed, s.Endorses = false, false, ""
	r.Servers, r.Incomplete, r.Order.Accepted = []Server{s}, false, now
	return true, nil
}

func (r *Record) put(s Server) {
	r.Servers = slices.DeleteFunc(r.Servers, func(known Server) bool { return known.Key == s.Key })
	if len(r.Servers) >= maxServers || slices.ContainsFunc(r.Servers, func(known Server) bool { return known.memberID() == s.memberID() }) {
		r.Incomplete = true
		return
	}
	r.Servers = append(r.Servers, s)
}

func (r *Record) agrees(c Proven) bool {
	if r.Order.Code != "" {
		return r.Order.Code == c.Code
	}
	return r.doubt() == "" && !slices.ContainsFunc(r.survivors(r.Order.Without), func(s Server) bool { return s.Endorses != c.Identity })
}

// repeatWithin is how long the same command shows the result of a rekey instead of ordering another.
const repeatWithin = 24 * time.Hour

// Place makes o the site's order, unless o repeats the latest one. nodes are the names that the site has reported.
func (r *Record) Place(o Order, nodes []string) error {
	o.Without = slices.Compact(slices.Sorted(slices.Values(o.Without)))
	if last := r.Order; last != nil && slices.Equal(last.Without, o.Without) && last.KeepIngressCA == o.KeepIngressCA {
		if r.Open() && o.Code != "" {
			last.Code = o.Code
		}
		rejoined := slices.ContainsFunc(o.Without, r.knows)
		if r.Open() || (!rejoined && last.Reason == o.Reason && o.Ordered.Sub(last.Accepted) < repeatWithin) {
			return nil
		}
	}
	if err := r.checkOrder(o.Without, nodes); err != nil {
		return err
	}
	for i := range r.Servers {
		r.Servers[i].Endorses = ""
	}
	r.Order = &o
	return nil
}

func (r *Record) knows(name string) bool {
	return slices.ContainsFunc(r.Servers, func(s Server) bool {
		return s.Name == name || slices.Contains(slices.Collect(maps.Values(s.Members)), name)
	})
}

// checkOrder refuses what the site could not carry out, because an order disconnects the site. One able survivor is
// enough, or a thief could prevent the order.
func (r *Record) checkOrder(without, nodes []string) error {
	survivors := r.survivors(without)
	rekeyed := slices.ContainsFunc(survivors, func(s Server) bool { return s.Rekeyed })
	for _, name := range without {
		if !r.knows(name) && !slices.Contains(nodes, name) {
			return remedy.Wrap(fmt.Errorf("the site has no node %s; it has reported %s", name, prose.List(nodes)),
				"check the name; leave out an agent that has been removed already")
		}
	}
	hasQuorum := func(s Server) bool {
		left := slices.DeleteFunc(slices.Collect(maps.Values(s.Members)), func(name string) bool { return slices.Contains(without, name) })
		return len(left) > len(s.Members)/2
	}
	switch {
	case len(r.Servers) == 0 || rekeyed:
	case len(survivors) == 0:
		return remedy.Wrap(errors.New("no server of the site would remain"), "run `atoll fleet site revoke`, then `atoll fleet site restore` with blank nodes")
	case !slices.ContainsFunc(survivors, hasQuorum):
		return remedy.Wrap(fmt.Errorf("the site has no quorum without %s", prose.List(without)),
			"recover it first: `atoll fleet site recover`, or `atoll member recover` on the survivor")
	case !slices.ContainsFunc(survivors, func(s Server) bool { return !s.NoOrders }):
		return remedy.Wrap(errors.New("the site's hub-reach is below admin, so the hub cannot start its rekey"),
			"run `atoll site rekey` on one of its servers, then this command again")
	}
	return nil
}
