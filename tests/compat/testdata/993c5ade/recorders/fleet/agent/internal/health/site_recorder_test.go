package health

import (
	"testing"

	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorder(t *testing.T) {
	recorder.SaveKeys(t, "site/claims.json", recorder.KV{claimsPrefix + "till": recorder.Value(claimsFormat.Marshal(recorder.Fill(claimHistory{})))(t)})
}
