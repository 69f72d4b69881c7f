package collect

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredAuditState(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/site/audit")
	state, _, err := New(Config{Dir: f.Dir()}).auditState()
	f.Must(err)
	releasedtest.Whole(t, f.Read("checkpoint.json"), state)
}
