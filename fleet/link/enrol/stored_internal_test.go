package enrol

import (
	"testing"

	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestStoredIdentityOfAMovedSite(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/site/moved-identity")
	id, err := parseIdentity(f.Read("identity.json"))
	if err != nil || id.format() != 2 || !id.belongsTo("FormerHubs") {
		t.Fatalf("the identity is %+v, %v", id, err)
	}
	releasedtest.Whole(t, f.Read("identity.json"), id)

	w, err := newWrapper([]byte("site token"))
	f.Must(err)
	shared, err := w.open(f.Read("shared"))
	f.Must(err)
	releasedtest.Whole(t, f.Read("identity.json"), shared)
}
