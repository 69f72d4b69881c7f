package recovery

import (
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/contract/survivor"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/node/layout"
)

func TestStoredRecovery(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/site/recovery")
	p := layout.New(f.Dir())
	releasedtest.Whole(t, f.Read("server/quorum-contact.json"), storedContact(p))

	recovery, err := survivor.Read[survivor.Recovery](p.Recovered)
	f.Must(err)
	releasedtest.Whole(t, f.Read("server/recovered.json"), recovery)
	if recovery == nil || recovery.Use != survivor.UseBackup {
		t.Errorf("the recovery is %+v", recovery)
	}

	name := filepath.Base(p.RecoveryRequest)
	r, err := survivor.Read[request](f.Path(name))
	f.Must(err)
	releasedtest.Whole(t, f.Read(name), r)
}
