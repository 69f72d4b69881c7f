package sessions

import (
	"slices"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRecordingOfTheThirdRelease(t *testing.T) {
	f := releasedtest.Open(t, "806ea0a9/shop.tar.zst")
	rows, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(rows.Close()) }()
	keys, err := secrets.LoadKeyring(f.HubFile("signing/secrets.key"))
	f.Must(err)
	rules, ann := access.NewRules(nil), &user.DefaultInfo{Name: "ann"}
	rules.Set([]api.Grant{{Spec: api.GrantSpec{Subjects: []api.Subject{{Name: "ann"}}, Role: "admin", Sessions: []string{access.Replay}}}})
	s := New(Config{Store: rows, Keys: keys, Rules: rules, Site: func(string) (*api.Site, bool) { return &api.Site{}, true }})
	list, err := s.list(t.Context(), ann, releasedtest.Site, afterAll)
	if err != nil || len(list) != 1 {
		t.Fatalf("%d recordings, %v", len(list), err)
	}
	shell, err := s.transcript(t.Context(), ann, list[0].ID)
	if err != nil || !slices.ContainsFunc(shell.Events, func(e session.Event) bool { return string(e.Data) == "recorded-shell\n" }) {
		t.Errorf("the transcript is %+v, %v", shell, err)
	}
}
