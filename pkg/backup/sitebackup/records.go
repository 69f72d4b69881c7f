package sitebackup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/versioned"
)

// KV is the part of the datastore that belongs to backups.
type KV interface {
	// Get returns nil for a missing key. With stale set, it answers without quorum from what this server knows.
	Get(ctx context.Context, key string, stale bool) ([]byte, error)
	Put(ctx context.Context, key string, value []byte) error
	Delete(ctx context.Context, key string) error
}

const (
	recordFormat    = versioned.Format(1)
	scheduleKey     = "schedule"
	restoresKey     = "restores"
	replacementsKey = "replacements"
	openedPrefix    = "opened/" // and a name; the value is a plain ticket
	kvTimeout       = 10 * time.Second
)

// scheduleRecord is the state of the site's own backups.
type scheduleRecord struct {
	Location backup.Location `json:"location"`
	Since    time.Time       `json:"since"` // when backups to Location began
	// Rekeys counts the site's former keys. Each key has its own repository.
	Rekeys int `json:"rekeys,omitempty"`

	// Began is the start of the current round. A round is repeated for the streams not yet Saved until it is Done.
	Began   time.Time    `json:"began,omitzero"`
	Saved   []string     `json:"saved,omitempty"`
	Done    bool         `json:"done,omitempty"`
	Problem *api.Problem `json:"problem,omitempty"` // of the last attempt
	Waiting *api.Problem `json:"waiting,omitempty"` // a transfer that is being retried

	Newest time.Time            `json:"newest,omitzero"` // the time of the newest backup
	Last   map[string]time.Time `json:"last,omitempty"`  // by volume ID
	Local  []string             `json:"local,omitempty"` // claims that backups do not cover
	// SnapshotOf identifies the volumes and recipients of the newest snapshot, and TicketOf the content of Ticket.
	SnapshotOf string `json:"snapshotOf,omitempty"`
	TicketOf   string `json:"ticketOf,omitempty"`
	Ticket     []byte `json:"ticket,omitempty"`
}

// restoresRecord is the state of the volumes that are, or recently were, filled from backups.
type restoresRecord struct {
	// SiteRestored is when the site last started from a snapshot.
	SiteRestored time.Time          `json:"siteRestored,omitzero"`
	Volumes      map[string]restore `json:"volumes,omitempty"` // by volume ID
}

// replacementsRecord lists the replacements of claims, the oldest first.
type replacementsRecord struct {
	Replacements replacements `json:"replacements,omitempty"`
}

type restore struct {
	Taken   time.Time    `json:"taken,omitzero"`
	Problem *api.Problem `json:"problem,omitempty"`
}

func load[T any](ctx context.Context, kv KV, key string, stale bool) (record T, err error) {
	ctx, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	data, err := kv.Get(ctx, key, stale)
	if err != nil || data == nil {
		return record, err
	}
	if err := recordFormat.Check("the state of backups", data); err != nil {
		return record, err
	}
	if err := json.Unmarshal(data, &record); err != nil {
		return record, fmt.Errorf("read the state of backups: %w", err)
	}
	return record, nil
}

func store(ctx context.Context, kv KV, key string, record any) error {
	data, err := recordFormat.Marshal(record)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, kvTimeout)
	defer cancel()
	if err := kv.Put(ctx, key, data); err != nil {
		return fmt.Errorf("record the state of backups: %w", err)
	}
	return nil
}
