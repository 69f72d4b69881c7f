package runs

import (
	"log/slog"
	"testing"

	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestRunsOfReleases(t *testing.T) {
	for _, fixture := range []string{"806ea0a9/hub/runs.jsonl", "993c5ade/hub/runs.jsonl"} {
		ctx, rows := t.Context(), sitestest.Recorded(t, fixture)
		s := &Service{cfg: Config{Sites: rows.Store, Log: slog.Default()}}
		all := checktest.Must(s.load(ctx))
		if len(all) != 1 || all[0].Pod.Spec.NodeName != "store-1" {
			t.Fatalf("%s: the runs are %+v", fixture, all)
		}
		r := all[0]
		rows.Whole(kindRun, r.ID, r.record)
		rows.Whole(kindResult(r.ID), "store-1", r.members[0].result)
		rows.Whole(kindOutput(r.ID), "store-1", checktest.Must(s.Output(ctx, r.ID, "store-1")))
		rows.Whole(kindImages, r.ID, checktest.Must(s.imageLists(ctx))[0])
	}
}
