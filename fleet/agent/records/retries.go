package records

import (
	"context"
	"fmt"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyRetries                     = "retries"
	retriesFormat versioned.Format = 1
)

// Retries records which of wire.Desired.Retries the site has carried out.
type Retries struct {
	Requests map[string]int64 `json:"requests"` // the highest, by app

	revision int64
}

// ReadRetries returns the record. A damaged one counts as empty, so that it blocks no fix.
func ReadRetries(ctx context.Context, kv KV) (*Retries, error) {
	data, revision, err := kv.Get(ctx, keyRetries)
	if err == nil {
		err = retriesFormat.Check("the record of retried releases", data)
	}
	if err != nil {
		return nil, err
	}
	r := &Retries{revision: revision}
	if wire.Unmarshal(data, r) != nil || r.Requests == nil {
		r.Requests = map[string]int64{}
	}
	return r, nil
}

// Write stores the record if it is still as it was read. Errors: ErrOvertaken.
func (r *Retries) Write(ctx context.Context, kv KV) error {
	data, err := retriesFormat.Marshal(r)
	if err != nil {
		return err
	}
	ok, err := kv.Put(ctx, keyRetries, data, r.revision)
	if err != nil {
		return fmt.Errorf("record the retried releases: %w", err)
	}
	if !ok {
		return ErrOvertaken
	}
	return nil
}
