package records

import (
	"testing"

	"github.com/atollhq/atoll/fleet/agent/records/recordstest"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredProbation(t *testing.T) {
	for _, name := range []string{"4ed177bf/site/records.json", "993c5ade/site/records.json"} {
		keys := releasedtest.Keys(t, name)
		ctx, kv := t.Context(), recordstest.Holding(keys)
		p, err := ReadProbation(ctx, kv, "till")
		checktest.NoError(t, err)
		releasedtest.Whole(t, keys[keyProbation+"till"], p)
	}
}

func TestStoredFailureLogs(t *testing.T) {
	for _, name := range []string{"4ed177bf/site/records.json", "993c5ade/site/records.json"} {
		keys := releasedtest.Keys(t, name)
		ctx, kv := t.Context(), recordstest.Holding(keys)
		logs, _, err := readFailureLogs(ctx, kv)
		checktest.NoError(t, err)
		releasedtest.Whole(t, keys[keyFailureLogs], failureLogs{logs})
	}
}

func TestStoredRecordsOfAnApp(t *testing.T) {
	keys := releasedtest.Keys(t, "993c5ade/site/records.json")
	ctx, kv := t.Context(), recordstest.Holding(keys)

	inventory, _, err := ReadInventory(ctx, kv, "till")
	checktest.NoError(t, err)
	plain, err := content.Decompress(keys[KeyPiece+"inventory-till/0/0"], nil, PieceBytes)
	checktest.NoError(t, err)
	releasedtest.Whole(t, plain, inventory)
	head, err := decodeInventoryHead("till", keys[keyInventory+"till"])
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyInventory+"till"], head)

	trial, err := ReadTrial(ctx, kv, "till")
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[KeyTrial+"till"], trial)

	hooks, err := ReadLifecycle(ctx, kv, "till")
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[KeyLifecycle+"till"], hooks)

	retries, err := ReadRetries(ctx, kv)
	checktest.NoError(t, err)
	releasedtest.Whole(t, keys[keyRetries], retries)

	suspects, err := SuspectReleases(ctx, kv)
	if err != nil || len(suspects) != 1 {
		t.Fatalf("the suspect releases are %v, %v", suspects, err)
	}
	for key, release := range suspects {
		releasedtest.Whole(t, keys[keySuspectRelease+key], release)
	}
}
