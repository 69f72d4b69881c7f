// Package records stores each app's inventory, trial and hook progress in the site's datastore. Writes are fenced by
// the leader's epoch, so a deposed leader changes none of them.
package records

import (
	"context"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

// KV is the site's datastore; agent.KV states the contract.
type KV interface {
	Get(ctx context.Context, key string) (value []byte, revision int64, err error)
	Put(ctx context.Context, key string, value []byte, revision int64) (ok bool, err error)
	Delete(ctx context.Context, key string) error
	List(ctx context.Context, prefix string) (keys []string, err error)
}

// Formats of the agent's records; see docs/reference/formats.md.
const (
	AcceptedFormat   versioned.Format = 1 // also stands for the blobs that the record names
	inventoryFormat  versioned.Format = 1 // in the head, for the pieces too
	trialFormat      versioned.Format = 1
	ActivationFormat versioned.Format = 1
	RecoveryFormat   versioned.Format = 1
	HoldFormat       versioned.Format = 1
)

// A value that may exceed the datastore's limit is stored in pieces.
const (
	KeyPiece   = "piece/"
	PieceBytes = 384 << 10
)

// BlobHead is written after its pieces, so a value with a head is complete.
type BlobHead struct {
	Pieces int    `json:"pieces"`
	Size   int64  `json:"size"`
	Serial int64  `json:"serial,omitempty"` // counts the versions of a value that is rewritten, such as an inventory
	Epoch  uint64 `json:"epoch,omitempty"`
}

const KeyHold = "hold"

// ReadHold implements agent.ReadHold.
func ReadHold(ctx context.Context, kv KV) (*wire.Hold, error) {
	data, _, err := kv.Get(ctx, KeyHold)
	if err != nil || data == nil {
		return nil, err
	}
	var hold wire.Hold
	if HoldFormat.Check("the hold", data) != nil || wire.Unmarshal(data, &hold) != nil || hold.Reason == "" {
		return &wire.Hold{Reason: "the record of the hold is damaged or of a newer atoll"}, nil
	}
	return &hold, nil
}
