package rekeying

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
)

func TestLastCurrentCopyIsNotRemoved(t *testing.T) {
	volumes := []api.Volume{{Namespace: "shop", Claim: "sales", Copies: []api.Copy{
		{Node: "n1"}, {Node: "n2", State: api.Current}, {Node: "n3", State: api.Current},
	}}}
	if err := checkCopies(volumes, []string{"n3"}); err != nil {
		t.Errorf("without one current copy: %v", err)
	}
	if err := checkCopies(volumes, []string{"n2", "n3"}); !strings.Contains(remedy.Of(err), "--abandon-volumes") {
		t.Errorf("without both current copies: %v", err)
	}
}

func TestNodeWithoutOwnDatastoreRefuses(t *testing.T) {
	if _, err := new(Service).Plan(t.Context(), nil); !strings.Contains(remedy.Of(err), "external datastore") {
		t.Errorf("Plan = %v", err)
	}
}
