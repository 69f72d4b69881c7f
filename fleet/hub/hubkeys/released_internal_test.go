package hubkeys

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// The hub had finished one rekey, and had switched in the next.
func TestRekeyOfARelease(t *testing.T) {
	f := releasedtest.Open(t, "4ed177bf/hub/rekey")
	p := checktest.Must(Load(f.Dir()))
	releasedtest.Whole(t, f.Read(PlanFile), p)
	if change := checktest.Must(p.KeyChange(nil)); !change.Switched || len(change.Retired) != 2 {
		t.Errorf("switched: %t, with %d retired CAs", change.Switched, len(change.Retired))
	}
	f.Must(Apply(f.Dir()))
	present := checktest.Must(readKeySet(f.Dir()))
	if present.Signing != p.New.Signing {
		t.Error("the hub does not sign with the new key")
	}
	if finished := checktest.Must(p.advance(hubapi.RekeyFinished, present, p.Changed)); len(finished.RetiredAgeKeys) != 2 {
		t.Errorf("%d age keys are retired after two rekeys", len(finished.RetiredAgeKeys))
	}
}
