package gateway

import (
	"testing"

	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderEnrolment(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/enrolment.jsonl")})
	recorder.Must(t, err)
	ctx, store := t.Context(), enrolStore{rows}
	recorder.Must(t, store.PutToken(ctx, recorder.Fill(enrol.Token{})))
	recorder.Must(t, store.ChangeSite(ctx, "store-1", func(s *enrol.Site) error {
		*s = recorder.Fill(*s)
		return nil
	}))
	recorder.Must(t, store.ChangeWaiting(ctx, "ID", func(w *enrol.Waiting) error {
		*w = recorder.Fill(*w)
		return nil
	}))
}
