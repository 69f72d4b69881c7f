package backup

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/sites"
	"github.com/atollhq/atoll/tests/compat/recorder"
)

func saveJSON(t *testing.T, name string, v any) {
	data, err := json.Marshal(v)
	recorder.Must(t, err)
	recorder.Save(t, name, data)
}

func TestRecorderManifest(t *testing.T) {
	saveJSON(t, "hub/manifest.json", recorder.Fill(Manifest{Version: formatVersion}))
}

func TestRecorderBundle(t *testing.T) {
	data, _, err := recorder.Fill(wire.Bundle{}).Encode()
	recorder.Must(t, err)
	recorder.Save(t, "hub/bundle.json", data)
}

// One object of each kind that has a CRD, encoded as the hub's client sends it and the API server stores it.
func TestRecorderKinds(t *testing.T) {
	for resource, object := range map[string]any{
		"sources": recorder.Fill(&api.Source{}), "apps": recorder.Fill(&api.App{}), "releases": recorder.Fill(&api.Release{}),
		"rollouts": recorder.Fill(&api.Rollout{}), "cohorts": recorder.Fill(&api.Cohort{}), "windows": recorder.Fill(&api.Window{}),
		"hostupdates": recorder.Fill(&api.HostUpdate{}), "grants": recorder.Fill(&api.Grant{}), "teams": recorder.Fill(&api.Team{}),
		"teamgrants": recorder.Fill(&api.TeamGrant{}), "receivers": recorder.Fill(&api.Receiver{}),
	} {
		fields := reflect.ValueOf(object).Elem()
		fields.FieldByName("TypeMeta").Set(reflect.ValueOf(metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: api.KindFor(resource).Name()}))
		fields.FieldByName("ObjectMeta").Set(reflect.ValueOf(metav1.ObjectMeta{Name: "filled"}))
		saveJSON(t, "hub/kinds/"+resource+".json", object)
	}
}

// The site "filled" has every field, and store-1 every part of an assignment. read/ has what this release reads.
func TestRecorderSites(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "sites.db")
	rows, err := sites.Open(ctx, sites.Config{Path: path})
	recorder.Must(t, err)
	filled := recorder.Fill(&api.Site{Spec: api.SiteSpec{Variables: map[string]api.Value{"tills": api.ValueOf(int64(2))}}})
	filled.TypeMeta, filled.ObjectMeta = metav1.TypeMeta{}, metav1.ObjectMeta{Name: "filled", UID: "uid", Labels: map[string]string{"ring": "shops"}}
	filled, err = rows.Create(ctx, filled)
	recorder.Must(t, err)
	saveJSON(t, "hub/sites/read/site.json", filled)

	_, err = rows.Create(ctx, &api.Site{ObjectMeta: metav1.ObjectMeta{Name: "store-1"}})
	recorder.Must(t, err)
	terms, bundle := recorder.Fill(sites.Terms{}), wire.DigestOf([]byte("till"))
	_, err = rows.Assign(ctx, []sites.Assignment{{
		Site: "store-1", Release: "r-000007", Commit: "commit", Terms: &terms, Changes: []string{"till"},
		Apart: map[string]string{"till": "r-000006"}, Given: sites.Times{"r-000006": recorder.Time.Unix()},
		Apps: []wire.App{
			{Name: "scale", Bundle: wire.DigestOf([]byte("scale")), Size: 5, Unfit: "no scale"},
			{Name: "till", Bundle: bundle, Size: 4, Variables: map[string]any{"tills": 2}},
		},
	}})
	recorder.Must(t, err)
	status := recorder.Fill(wire.AppStatus{Name: "till", Bundle: bundle, Wanted: bundle, State: wire.StatePending})
	_, err = rows.Report(ctx, "store-1", &wire.Report{All: true, Apps: []wire.AppStatus{status}})
	recorder.Must(t, err)
	desired, err := rows.Desired(ctx, "store-1")
	recorder.Must(t, err)
	apps, err := rows.Apps(ctx, "store-1")
	recorder.Must(t, err)
	saveJSON(t, "hub/sites/read/terms.json", terms)
	saveJSON(t, "hub/sites/read/desired.json", desired)
	saveJSON(t, "hub/sites/read/apps.json", apps)
	recorder.Must(t, rows.Close())
	recorder.SaveFile(t, "hub/sites/sites.db", path)
}
