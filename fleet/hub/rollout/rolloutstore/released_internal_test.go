package rolloutstore

import (
	"encoding/json"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/sitestest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
)

func TestRolloutRowsOfReleases(t *testing.T) {
	ctx := t.Context()
	for name, rows := range map[string]sitestest.Rows{
		"r-000012-halted-last": sitestest.InBackup(t, "4ed177bf/rollouts.tar.zst"),
		"r-000007":             sitestest.Recorded(t, "993c5ade/hub/rollouts.jsonl"),
	} {
		s := &Store{Sites: rows.Store}
		failures := checktest.Must(s.Failures(ctx, name))
		rows.Whole(kindFailures, name, failures)
		members := checktest.Must(s.members(ctx, &assignment.Rollout{Name: name}))
		rows.Whole(sites.KindWaves, name, members)
		if len(failures.Items) != 1 || len(members.Members) == 0 {
			t.Errorf("%s has the failures %+v and the members %+v", name, failures, members)
		}
	}
}

func TestChangeAndDefinitionsOfARelease(t *testing.T) {
	rows := sitestest.Recorded(t, "993c5ade/hub/rollouts.jsonl")
	rows.Whole(kindDefinitions, "r-000007", checktest.Must((&Store{Sites: rows.Store}).Definitions(t.Context(), "r-000007")))

	var stored api.Rollout
	checktest.NoError(t, json.Unmarshal(releasedtest.Read(t, "993c5ade/hub/kinds/rollouts.json"), &stored))
	change := releasedtest.Read(t, "993c5ade/hub/change.json")
	stored.Spec.Release, stored.Labels = "r-000007", map[string]string{assignment.LabelRelease: "r-000007"}
	stored.Annotations = map[string]string{assignment.AnnotationChange: string(change)}
	checktest.NoError(t, assignment.CheckFormat(&stored))
	releasedtest.Whole(t, change, assignment.FromObject(&stored, func(string) bool { return true }).Change)
}
