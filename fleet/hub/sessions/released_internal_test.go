package sessions

import (
	"log/slog"
	"testing"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestTranscriptOfARelease(t *testing.T) {
	f, rows := releasedtest.Open(t, "806ea0a9/hub/recording"), sitestest.Recorded(t, "806ea0a9/hub/recording/rows.jsonl")
	rules, ann := access.NewRules(nil), &user.DefaultInfo{Name: "ann"}
	rules.Set([]api.Grant{{Spec: api.GrantSpec{Subjects: []api.Subject{{Name: "ann"}}, Role: "admin", Sessions: []string{access.Replay}}}})
	s := New(Config{
		Store: rows.Store, Keys: checktest.Must(secrets.LoadKeyring(f.Path("secrets.key"))), Rules: rules, Log: slog.New(slog.DiscardHandler),
		Site: func(string) (*api.Site, bool) { return &api.Site{}, true },
	})
	releasedtest.Whole(t, f.Read("transcript.json"), checktest.Must(s.transcript(t.Context(), ann, "20261224-093000-4bba4740")))

	// The release was stopped before the vacuum that it had noted.
	checktest.Must(rows.Object(t.Context(), sites.KindNote, vacuumNote))
	f.Must(s.encryptOld(t.Context()))
	if notes := checktest.Must(rows.Objects(t.Context(), sites.KindNote)); len(notes) > 0 {
		t.Error("the vacuum is still to be done")
	}
}
