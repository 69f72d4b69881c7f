package agent

import (
	"errors"
	"log/slog"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/datastore/state"
)

func TestStoredOrders(t *testing.T) {
	for _, name := range []string{"882947c5/site/agent.json", "993c5ade/site/agent.json"} {
		keys := releasedtest.Keys(t, name)
		ctx, kv := t.Context(), recordstest.Holding(keys)
		record, _, err := readRecovery(ctx, kv)
		checktest.NoError(t, err)
		releasedtest.Whole(t, keys[keyRecovery], record)
	}
}

func TestStoredHold(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/agent.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)
	hold, err := records.ReadHold(ctx, kv)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[records.KeyHold], hold)
}

func TestStoredNodeFlags(t *testing.T) {
	kv := recordstest.Holding(releasedtest.Open(t, "806ea0a9/shop.tar.zst").Values("/atoll/fleet/"))
	if server, err := readFlags(t.Context(), kv, "n1"); err != nil || server == nil || server.Flags["vip"] != "10.79.1.9" {
		t.Errorf("the server has published %+v, %v", server, err)
	}
}

// A lower epoch would have the records of every app refuse the new leader.
func TestStoredLeader(t *testing.T) {
	f := releasedtest.Open(t, "fixtures.tar.zst")
	st, err := state.Open(t.Context(), state.Config{Dir: f.Path("server/server/db")}, slog.New(slog.DiscardHandler))
	f.Must(err)
	all, err := st.Range(t.Context(), &etcdserverpb.RangeRequest{Key: []byte("/atoll/fleet/"), RangeEnd: []byte("/atoll/fleet0")})
	f.Must(errors.Join(err, st.Close(t.Context())))
	values := map[string][]byte{}
	for _, v := range all.Kvs {
		values[string(v.Key)] = v.Value
	}
	kv := recordstest.Holding(values)

	inventory, _, err := records.ReadInventory(t.Context(), kv, "till")
	f.Must(err)
	epoch, err := (&Agent{cfg: Config{KV: kv}}).nextEpoch(t.Context())
	if err != nil || inventory.Epoch == 0 || epoch <= inventory.Epoch {
		t.Errorf("the epoch %d follows on %d: %v", epoch, inventory.Epoch, err)
	}
	var uplink line
	f.Must(wire.Unmarshal(kv.Values[keyUplink], &uplink))
	releasedtest.Whole(t, kv.Values[keyUplink], uplink)
}
