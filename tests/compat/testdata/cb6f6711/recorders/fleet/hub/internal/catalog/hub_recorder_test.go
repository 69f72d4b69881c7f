package catalog

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/repo"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func TestRecorderSiteInputs(t *testing.T) {
	rows, err := sites.Open(t.Context(), sites.Config{Path: recorder.SiteDatabase(t, "hub/site-inputs.jsonl")})
	recorder.Must(t, err)
	ctx := t.Context()
	site, err := rows.Create(ctx, &api.Site{ObjectMeta: metav1.ObjectMeta{Name: "store-1", UID: "uid"}})
	recorder.Must(t, err)
	was := &repo.Site{Labels: map[string]string{"ring": "shops"}, TimeZone: "UTC", Variables: map[string]repo.Given{"tills": {Value: int64(2)}}}
	next := &repo.Site{Labels: map[string]string{"size": "large"}, TimeZone: "Europe/Oslo", Variables: map[string]repo.Given{"tills": {Value: int64(5)}}}
	recorder.Must(t, New(Config{Sites: rows}).changeInputs(ctx, []*api.Site{site}, func(_ *api.Site, r *inputRecord) {
		r.Undeclared = new(difference(&repo.Site{}, was, 1))
		r.Edits = []siteEdit{
			{inputs: difference(was, next, 3), Reverse: new(difference(next, was, 0)), Withdrawn: true, Last: 5},
			{inputs: difference(was, next, 8), Reverse: new(difference(next, was, 0))},
		}
	}))
}
