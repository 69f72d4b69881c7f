package gateway

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestEnrolmentOfReleases(t *testing.T) {
	for _, fixture := range []string{"806ea0a9/hub/enrolment.jsonl", "993c5ade/hub/enrolment.jsonl"} {
		ctx, rows := t.Context(), sitestest.Recorded(t, fixture)
		store := enrolStore{rows.Store}
		rows.Whole(sites.KindToken, "ID", checktest.Must(store.Tokens(ctx))[0])
		rows.Whole(sites.KindSite, "store-1", checktest.Must(store.Site(ctx, "store-1")))
		rows.Whole(sites.KindWaiting, "ID", checktest.Must(store.Waiting(ctx))[0])
	}
}

func TestSpareOfARelease(t *testing.T) {
	waiting := checktest.Must(enrolStore{sitestest.Recorded(t, "806ea0a9/hub/enrolment.jsonl").Store}.Waiting(t.Context()))
	key := checktest.Must(age.ParseX25519Identity(string(releasedtest.Read(t, "806ea0a9/hub/spare.key"))))
	want := spare.Grant{Site: "store-1", Node: "n2", Token: "token", Flags: map[string]string{"node-ip": "192.0.2.1"}}
	if got, err := spare.Open(waiting[0].Spare.Grant, key); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the grant is %+v, %v", got, err)
	}
}

func TestRescueChannelOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "882947c5/hub/rescue.jsonl")
	want := rescueRow{Site: "store-1", Node: "n2", Hub: "hub-a"}
	if got := checktest.Must((&rescues{cfg: Config{Sites: rows.Store}}).rows(t.Context())); !slices.Equal(got, []rescueRow{want}) {
		t.Errorf("the channels are %+v", got)
	}
	rows.Whole(kindRescue, want.name(), want) // the row is deleted by that name
}

func TestRetirementsOfAReleaseAreNotAuditedAgain(t *testing.T) {
	rows, audited := sitestest.Recorded(t, "806ea0a9/hub/retired-nodes.jsonl"), 0
	g := &Gateway{cfg: Config{Sites: rows.Store, Audit: func(string, string, ...any) { audited++ }}}
	checktest.NoError(t, g.auditRetired(t.Context(), "store-1", []wire.RetiredNode{{UID: "audited"}, {UID: "new"}}))
	if audited != 1 {
		t.Errorf("%d retirements are audited, and one is new", audited)
	}
}

func TestPetitionOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "4ed177bf/hub/disk-petitions.jsonl")
	body := checktest.Must(rows.Object(t.Context(), kindPetitions, "store-1"))
	row := checktest.Must(decodePetitions(body, time.Time{}))
	releasedtest.Whole(t, body, row)
	if len(row.All) != 1 || !row.All[0].Approved || len(row.All[0].Grant) == 0 {
		t.Errorf("the petitions are %+v", row)
	}
}
