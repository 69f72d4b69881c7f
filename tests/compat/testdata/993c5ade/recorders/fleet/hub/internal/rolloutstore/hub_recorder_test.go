package rolloutstore

import (
	"testing"

	"github.com/atollhq/atoll/fleet/hub/internal/assignment"
	"github.com/atollhq/atoll/fleet/hub/internal/draft"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderRollouts(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/rollouts.jsonl")})
	recorder.Must(t, err)
	ctx, s := t.Context(), &Store{Sites: rows}
	recorder.Must(t, s.writeMembers(ctx, "r-000007", recorder.Fill(assignment.Membership{})))
	recorder.Must(t, s.WriteFailures(ctx, "r-000007", recorder.Fill(Failures{})))
	recorder.Must(t, s.WriteDefinitions(ctx, "r-000007", recorder.Fill(&draft.Definitions{})))
	recorder.Save(t, "hub/change.json", []byte(recorder.Fill(&assignment.Change{}).Encode()))
}
