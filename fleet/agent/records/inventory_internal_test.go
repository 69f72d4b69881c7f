package records

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestInventory(t *testing.T) {
	kv := recordstest.NewKV()
	inv := Inventory{App: "a", Epoch: 3}
	for i := range 10_000 {
		inv.Objects = append(inv.Objects, cluster.Ref{Version: "v1", Kind: "ConfigMap", Namespace: fmt.Sprint("n", i%7), Name: string(wire.DigestOf([]byte(fmt.Sprint(i))))})
	}
	revision, err := WriteInventory(t.Context(), kv, inv, 0)
	if err != nil {
		t.Fatal(err)
	}
	got, now, err := ReadInventory(t.Context(), kv, "a")
	if err != nil || now != revision || !slices.Equal(got.Objects, inv.Objects) {
		t.Fatalf("%d objects, revision %d of %d, %v", len(got.Objects), now, revision, err)
	}
	older := Inventory{App: "a", Epoch: 2}
	if _, err := WriteInventory(t.Context(), kv, older, revision); err == nil {
		t.Error("an older leader writes over a newer one")
	}
	if _, err := WriteInventory(t.Context(), kv, inv, revision-1); err == nil {
		t.Error("written although somebody else has")
	}
	if Fence(t.Context(), kv, "a", 2) == nil || Fence(t.Context(), kv, "a", 3) != nil || Fence(t.Context(), kv, "b", 0) != nil {
		t.Error("the fence does not hold")
	}
	inv.Objects = inv.Objects[:1]
	if _, err := WriteInventory(t.Context(), kv, inv, revision); err != nil {
		t.Fatal(err)
	}
	if pieces, _ := kv.List(t.Context(), KeyPiece); len(pieces) != 1 {
		t.Errorf("%d pieces are left", len(pieces))
	}
	if err := DeleteInventory(t.Context(), kv, "a"); err != nil || len(kv.Values) != 0 {
		t.Errorf("left behind: %v, %v", kv.Values, err)
	}
}
