package releases_test

import (
	"encoding/json"
	"log/slog"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/atollhq/atoll/fleet/agent/activator"
	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRecordsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	ctx, kv := t.Context(), recordstest.Holding(f.Values("/atoll/fleet/"))
	if hold, err := records.ReadHold(ctx, kv); err != nil || hold == nil || hold.Reason != "stocktaking" {
		t.Errorf("the hold is %+v, %v", hold, err)
	}
	approval, _, err := activator.ReadRecord(ctx, kv)
	if err != nil || approval.ConfirmedAt.IsZero() || len(approval.Waiting) != 1 || approval.Waiting[0].Name != "prices" {
		t.Errorf("the approval is %+v, %v", approval, err)
	}
	blobs, err := content.Open(f.Path("node/server/hub/blobs"))
	f.Must(err)
	disk, err := depot.Open(f.Path("node/server/hub/releases"), blobs, kv, slog.New(slog.DiscardHandler))
	f.Must(err)
	f.Must(disk.Mirror(ctx)) // the recorded server had not copied the waiting release yet
	accepted, assigned := disk.Current(), disk.Assigned()
	if accepted == nil || len(accepted.Apps) != 4 || assigned == nil || len(assigned.Apps) != 5 {
		t.Fatalf("the site runs %+v and is assigned %+v; only the prices should wait", accepted, assigned)
	}

	// With another key the site would render the office's chart again, and run its hook.
	key := accepted.Apps[1].Key()
	if hooks, err := records.ReadLifecycle(ctx, kv, "office"); err != nil || hooks.Key != key || !hooks.Installed {
		t.Errorf("the record of hooks is %+v, %v; want the key %s", hooks, err, key)
	}
	var secrets corev1.SecretList
	f.Must(json.Unmarshal(f.Read("secrets.json"), &secrets))
	c := &cluster.Cluster{Client: fake.NewClientBuilder().WithLists(&secrets).Build()}
	if rendered, err := releases.Stored(ctx, c, "office", key); err != nil || rendered == nil || len(rendered.Hooks) != 1 {
		t.Errorf("the rendered release is %+v, %v", rendered, err)
	}
	if generated, _, err := releases.StoredRecord(ctx, c, &wire.Chart{Namespace: "shop", Release: "office"}); err != nil || len(generated) != 1 {
		t.Errorf("the generated values are %+v, %v", generated, err)
	}
}
