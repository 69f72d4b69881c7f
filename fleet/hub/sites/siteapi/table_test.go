package siteapi_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites/siteapi"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestOnlyKubectlGetsRowsWithLessMetadata(t *testing.T) {
	s, _ := storage(t)
	create(t, s, "oslo", map[string]string{"region": "north"})
	for _, row := range []struct {
		name, agent, query string
		whole              bool
	}{
		{"kubectl get", "kubectl/v1.36.3 (linux/amd64)", "limit=500", false},
		{"kubectl asks for objects", "kubectl/v1.36.3 (linux/amd64)", "limit=500&includeObject=Object", true},
		{"a plugin", "kubectl-tree/v0.4.3", "limit=500", true},
	} {
		r := httptest.NewRequest(http.MethodGet, "/apis/"+api.InventoryVersion.String()+"/sites?"+row.query, nil)
		r.Header.Set("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io")
		r.Header.Set("User-Agent", row.agent)
		next := http.HandlerFunc(func(_ http.ResponseWriter, with *http.Request) { r = with })
		siteapi.WholeTables(next, func() int { return 1 }).ServeHTTP(httptest.NewRecorder(), r)
		table := checktest.Must(s.ConvertToTable(r.Context(), checktest.Must(s.List(r.Context(), nil)), nil))
		got := checktest.Must(meta.Accessor(table.Rows[0].Object.Object))
		if got.GetName() != "oslo" || got.GetLabels()["region"] != "north" || (got.GetUID() != "") != row.whole {
			t.Errorf("%s: %+v", row.name, got)
		}
	}
}
