package relay

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/versioned"
)

const marksFormat versioned.Format = 1

const maxMarks = 400 // four streams of a hundred nodes

// MarkStore keeps a small document for each site, where all replicas of the hub see it.
type MarkStore interface {
	// Load returns nil if there is none.
	Load(ctx context.Context, site string) ([]byte, error)
	Save(ctx context.Context, site string, data []byte) error
}

// mark is the last batch that was forwarded from a spool. A site repeats that batch if the answer was lost.
type mark struct {
	Node    string            `json:"node"`
	Stream  telemetry.Stream  `json:"stream"`
	Spool   uint64            `json:"spool"`
	Last    uint64            `json:"last"`
	Outcome telemetry.Outcome `json:"outcome,omitzero"`
}

// marks has the most recent mark last.
type marks struct {
	Marks []mark `json:"marks"`
}

// find matches only an equal number. A lower one comes from a disk that was restored from an image, and is new data.
func (m *marks) find(b telemetry.Batch) (telemetry.Outcome, bool) {
	for _, one := range m.Marks {
		if one.Node == b.Node && one.Stream == b.Stream && one.Spool == b.Spool && one.Last == b.Last {
			return one.Outcome, true
		}
	}
	return telemetry.Outcome{}, false
}

func (m *marks) set(b telemetry.Batch, o telemetry.Outcome) {
	m.Marks = slices.DeleteFunc(m.Marks, func(one mark) bool { return one.Node == b.Node && one.Stream == b.Stream })
	m.Marks = append(m.Marks[max(0, len(m.Marks)+1-maxMarks):], mark{b.Node, b.Stream, b.Spool, b.Last, o})
}

// load takes a document that it cannot read for none, which doubles one batch at worst.
func (m *marks) load(ctx context.Context, store MarkStore, site string) error {
	data, err := store.Load(ctx, site)
	if err == nil && marksFormat.Check("marks", data) == nil {
		_ = json.Unmarshal(data, m)
	}
	return err
}

func (m *marks) save(ctx context.Context, store MarkStore, site string) error {
	data, err := marksFormat.Marshal(m)
	if err != nil {
		return err
	}
	return store.Save(ctx, site, data)
}
