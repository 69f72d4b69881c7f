package desired

import (
	"maps"
	"reflect"
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
)

func TestCacheSharesOnlyWhatIsEqual(t *testing.T) {
	site := func(bundle wire.Digest, shop, unfit string) []render.AppAt {
		return []render.AppAt{
			{App: "pos", Digest: bundle, Size: 1, Variables: map[string]any{"shop": shop}, Unfit: unfit}, {App: "web", Digest: "w", Size: 2},
		}
	}
	results := []*render.Result{
		{Sites: map[string][]render.AppAt{"a": site("1", "A", ""), "b": site("1", "B", ""), "c": site("1", "B", "no"), "d": nil}},
		{Sites: map[string][]render.AppAt{"a": site("2", "A", ""), "b": site("2", "C", ""), "c": site("2", "B", "")[:1]}},
	}
	cached := []renderedSites{nil, {}, {}}
	for i, result := range results {
		cached[i+1].add(result, maps.Keys(result.Sites), cached[i])
		for name, want := range result.Sites {
			var got []render.AppAt
			for n, a := range cached[i+1][name].apps {
				a.Variables = cached[i+1][name].variables[n]
				got = append(got, a)
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("release %d, site %s: got %v, want %v", i, name, got, want)
			}
		}
	}
	if first, second := cached[1], cached[2]; &first["a"].apps[0] != &first["b"].apps[0] || &first["a"].variables[0] != &second["a"].variables[0] {
		t.Error("equal bundles or variables are held twice")
	}
}
