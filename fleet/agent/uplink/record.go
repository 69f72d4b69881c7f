package uplink

import (
	"context"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/versioned"
)

// The record is for `atoll status` on the other servers, and keeps transfers paused until the next leader has connected.
const (
	recordKey                     = "link"
	recordFormat versioned.Format = 1
)

// Read returns the link that the leader has recorded. A record that is damaged or newer counts as none, because the
// next connection replaces it.
func Read(ctx context.Context, kv records.KV) (wire.Uplink, error) {
	data, _, err := kv.Get(ctx, recordKey)
	var link wire.Uplink
	if err == nil && recordFormat.Check("the record of the uplink", data) == nil && wire.Unmarshal(data, &link) == nil {
		return link, nil
	}
	return wire.Uplink{}, err
}

func write(ctx context.Context, kv records.KV, link wire.Uplink) error {
	if link == (wire.Uplink{}) {
		return kv.Delete(ctx, recordKey)
	}
	data, err := recordFormat.Marshal(link)
	if err == nil {
		_, err = kv.Put(ctx, recordKey, data, -1)
	}
	return err
}
