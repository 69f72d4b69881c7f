package holder

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/images/peer"
	"github.com/atollhq/atoll/pkg/images/store"
)

func TestNoteNamesAnImageThatNoNeighbourHas(t *testing.T) {
	for want, state := range map[string]peer.State{
		"copies the others from its neighbours":   {},
		"no neighbour has registry.test/hook:1; ": {Missing: true},
	} {
		h := Holder{
			assignment: &peer.Assignment{Images: []peer.Image{{Name: "registry.test/till:1"}, {Name: "registry.test/hook:1"}}},
			attempts: map[store.Name]attempt{
				"registry.test/till:1": {State: peer.State{Ready: true, Missing: true}},
				"registry.test/hook:1": {State: state},
			},
		}
		notes := h.Notes()
		if len(notes) != 1 || !strings.Contains(notes[0].Error(), "1 of its 2") || !strings.Contains(remedy.Of(notes[0]), want) {
			t.Errorf("%v: want the remedy %q", notes, want)
		}
	}
}
