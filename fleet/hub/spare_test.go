package hub_test

import (
	"net/http"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/contract/spare"
)

func TestOnlyAnAdminGetsASitesTokenForASpare(t *testing.T) {
	joinShop(t, "spared", "spared")
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	checkIn := spare.CheckIn{Recipient: key.Recipient().String()}
	admin(t, http.MethodPost, spare.Path, checkIn, nil)
	code := enrol.CodeOf(spare.KeyHash(checkIn.Recipient))
	editor, viewer := signIn(t, "spare-editor", "atoll-fleet-editor"), signIn(t, "spare-viewer", "atoll-fleet-viewer")
	for _, row := range []struct {
		who   *person
		grant []byte
		want  int
	}{{editor, nil, http.StatusForbidden}, {viewer, []byte("sealed"), http.StatusForbidden}, {editor, []byte("sealed"), http.StatusOK}} {
		approval := hubapi.Approval{Site: "spared", Node: "n9", Grant: row.grant}
		if status, body := call(t, row.who.client, row.who.token.Token, http.MethodPost, "/v1/waiting/"+code+"/approve", approval); status != row.want {
			t.Errorf("%s with the grant %q: %d %s", row.who.token.User, row.grant, status, body)
		}
	}
	if _, room := call(t, shared.http, "", http.MethodGet, "/v1/waiting", nil); !strings.Contains(room, code) || strings.Contains(room, `"grant"`) {
		t.Errorf("the waiting room: %s", room)
	}
	var answer spare.Answer
	if admin(t, http.MethodPost, spare.Path, checkIn, &answer); string(answer.Grant) != "sealed" {
		t.Errorf("the machine gets %q", answer.Grant)
	}
	checkIn.Installed = true
	admin(t, http.MethodPost, spare.Path, checkIn, nil)
	if _, room := call(t, shared.http, "", http.MethodGet, "/v1/waiting", nil); strings.Contains(room, code) {
		t.Errorf("after the installation: %s", room)
	}
}
