package enrol

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/spare"
)

// Site is what the hub remembers of the identity of a site.
type Site struct {
	Name     string    `json:"name"`
	Key      string    `json:"key"`            // KeyHash
	Seal     string    `json:"seal,omitempty"` // age recipient to which secrets are sealed
	Token    string    `json:"token,omitempty"`
	Enrolled time.Time `json:"enrolled"`
	Renewed  time.Time `json:"renewed"`
	NotAfter time.Time `json:"notAfter"`
	Revoked  time.Time `json:"revoked,omitzero"`
	Reason   string    `json:"reason,omitempty"`
	// Rekey has the node keys of the site's servers, and the latest rekey. It may be nil.
	Rekey *siterekey.Record `json:"rekey,omitempty"`
	// HubKeys is the KeyChange.Mark with which the site last connected.
	HubKeys string `json:"hubKeys,omitempty"`
}

// Waiting is a site without a token.
type Waiting struct {
	ID       string    `json:"id"` // CodeOf its key
	Key      string    `json:"key"`
	Wish     string    `json:"wish"`
	Node     string    `json:"node"`
	Hardware string    `json:"hardware,omitempty"`
	From     string    `json:"from"` // address
	Since    time.Time `json:"since"`
	Seen     time.Time `json:"seen"`
	// Note is what to know before approving.
	Note string `json:"note,omitempty"`
	// Labels are those of the token that it has shown, if that has ended, and of whoever approves.
	Labels map[string]string `json:"labels,omitempty"`
	// Site is set by whoever approves.
	Site string `json:"site,omitempty"`
	By   string `json:"by,omitempty"`
	// Certified is set for a site that has a certificate for the name Wish already, and can be approved under no other.
	Certified bool `json:"certified,omitempty"`
	// Spare is set for a blank machine, which waits for a site token instead of a certificate.
	Spare *spare.Record `json:"spare,omitempty"`
}

// Store keeps all of it. Changes are atomic: change sees the present value (the zero value with only the name set where there is none) and
// what it leaves is kept, unless it returns an error.
type Store interface {
	PutToken(ctx context.Context, t Token) error
	ChangeToken(ctx context.Context, id string, change func(*Token) error) error // ErrNotFound
	DeleteToken(ctx context.Context, id string) error                            // ErrNotFound
	Tokens(ctx context.Context) ([]Token, error)

	// Site and ChangeSite go on knowing a site that was revoked when it is deleted.
	Site(ctx context.Context, name string) (Site, error) // ErrNotFound
	ChangeSite(ctx context.Context, name string, change func(*Site) error) error

	ChangeWaiting(ctx context.Context, id string, change func(*Waiting) error) error
	DeleteWaiting(ctx context.Context, id string) error
	Waiting(ctx context.Context) ([]Waiting, error)
}

// MemoryStore is a Store for tests and the simulator.
type MemoryStore struct {
	mu      sync.Mutex
	tokens  map[string]Token
	sites   map[string]Site
	waiting map[string]Waiting
}

// NewMemoryStore returns an empty store.
func NewMemoryStore() *MemoryStore {
	return &MemoryStore{tokens: map[string]Token{}, sites: map[string]Site{}, waiting: map[string]Waiting{}}
}

// PutToken implements Store.
func (m *MemoryStore) PutToken(_ context.Context, t Token) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tokens[t.ID] = t
	return nil
}

// ChangeToken implements Store.
func (m *MemoryStore) ChangeToken(_ context.Context, id string, change func(*Token) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, ok := m.tokens[id]
	if !ok {
		return fmt.Errorf("token %s: %w", id, ErrNotFound)
	}
	t.Uses = slices.Clone(t.Uses)
	if err := change(&t); err != nil {
		return err
	}
	m.tokens[id] = t
	return nil
}

// DeleteToken implements Store.
func (m *MemoryStore) DeleteToken(_ context.Context, id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.tokens[id]; !ok {
		return fmt.Errorf("token %s: %w", id, ErrNotFound)
	}
	delete(m.tokens, id)
	return nil
}

// Tokens implements Store.
func (m *MemoryStore) Tokens(context.Context) ([]Token, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.tokens), func(a, b Token) int { return cmp.Compare(a.ID, b.ID) }), nil
}

// Site implements Store.
func (m *MemoryStore) Site(_ context.Context, name string) (Site, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s, ok := m.sites[name]
	if !ok {
		return Site{}, fmt.Errorf("site %s: %w", name, ErrNotFound)
	}
	return s, nil
}

// ChangeSite implements Store.
func (m *MemoryStore) ChangeSite(_ context.Context, name string, change func(*Site) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sites[name]
	s.Name = name
	if err := change(&s); err != nil {
		return err
	}
	m.sites[name] = s
	return nil
}

// ChangeWaiting implements Store.
func (m *MemoryStore) ChangeWaiting(_ context.Context, id string, change func(*Waiting) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	w := m.waiting[id]
	w.ID = id
	if err := change(&w); err != nil {
		return err
	}
	m.waiting[id] = w
	return nil
}

// DeleteWaiting implements Store.
func (m *MemoryStore) DeleteWaiting(_ context.Context, id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.waiting, id)
	return nil
}

// Waiting implements Store.
func (m *MemoryStore) Waiting(context.Context) ([]Waiting, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.waiting), func(a, b Waiting) int { return a.Since.Compare(b.Since) }), nil
}
