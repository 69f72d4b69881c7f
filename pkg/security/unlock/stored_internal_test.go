package unlock

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredVault(t *testing.T) {
	f := releasedtest.Open(t, "993c5ade/site/vault")
	r, err := Vault{DataDir: filepath.Join(f.Dir(), "node")}.read()
	if !errors.Is(err, ErrDestroyed) {
		t.Errorf("keys that were destroyed read with %v", err)
	}
	releasedtest.Whole(t, f.Read("node.vault/keys.json"), r)

	var hub hubRecord
	f.Must(json.Unmarshal(f.Read("hub.json"), &hub))
	releasedtest.Whole(t, f.Read("hub.json"), hub)
}
