package gateway

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/diskkey"
)

func TestWhichNodeMayPetition(t *testing.T) {
	nodes := []api.SiteNode{{Name: "up", Ready: true, Encryption: "tpm"}, {Name: "down", Encryption: "tpm"}, {Name: "plain"}}
	connected, offline := api.SiteStatus{Phase: api.PhaseConnected, Nodes: nodes}, api.SiteStatus{Phase: api.PhaseAway, Nodes: nodes}
	for _, row := range []struct {
		site api.SiteStatus
		node string
		want error
	}{
		{connected, "down", nil}, {offline, "up", nil}, {connected, "up", errNodeIsReady},
		{connected, "plain", errUnknownDisk}, {connected, "removed", errUnknownDisk},
		{api.SiteStatus{Phase: api.PhaseRevoked, Nodes: nodes}, "down", errUnknownDisk},
	} {
		if err := mayPetition(row.site, row.node); !errors.Is(err, row.want) {
			t.Errorf("node %s of a site that is %s: %v", row.node, row.site.Phase, err)
		}
	}
}

func TestPetitionsAreBoundedAndEnd(t *testing.T) {
	var row petitions
	now := time.Now()
	plead := func(from string) error {
		p, _, err := diskkey.NewPetition("n1", []byte("owner.age"))
		checktest.NoError(t, err)
		return row.take("oslo", diskkey.Plea{Petition: p, Outcome: diskkey.Outcome{Unlocked: true}}, from, now)
	}
	for i := range 2 * maxPetitions { // each machine restarts once
		checktest.NoError(t, plead(fmt.Sprint(i/2)))
	}
	if err := plead("another"); !errors.Is(err, errManyPetitions) || row.All[0].Unlocked {
		t.Errorf("one more petition: %v; the first is %+v", err, row.All[0])
	}
	body := checktest.Must(petitionsFormat.Marshal(row))
	for after, want := range map[time.Duration]int{0: maxPetitions, petitionLasts + time.Second: 0} {
		if left := checktest.Must(decodePetitions(body, now.Add(after))); len(left.All) != want {
			t.Errorf("%d petitions after %s", len(left.All), after)
		}
	}
}
