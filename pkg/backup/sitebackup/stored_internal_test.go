package sitebackup

import (
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredRecords(t *testing.T) {
	opens[restoresRecord](t, "882947c5/site/backups.json", restoresKey)
	opens[scheduleRecord](t, "993c5ade/site/backups.json", scheduleKey)
	opens[readBackRecord](t, "993c5ade/site/backups.json", readBackKey)
	opens[survivor.Recovery](t, "993c5ade/site/backups.json", recoveryKey)
	opens[replacementsRecord](t, "eaa9f65a/site/replacements.json", replacementsKey)

	values := releasedtest.Open(t, "4ed177bf/shop.tar.zst").Values("/atoll/backups/")
	if r, err := load[readBackRecord](t.Context(), releasedKV{values: values}, readBackKey, false); err != nil || r.Ended.IsZero() {
		t.Errorf("the last verification of 0.4 is %+v, %v", r, err)
	}
}

func opens[T any](t *testing.T, name, key string) {
	t.Helper()
	stored := releasedtest.Keys(t, name)[key]
	record, err := load[T](t.Context(), releasedKV{values: map[string][]byte{"/atoll/backups/" + key: stored}}, key, false)
	checktest.NoError(t, err)
	releasedtest.Whole(t, stored, record)
}
