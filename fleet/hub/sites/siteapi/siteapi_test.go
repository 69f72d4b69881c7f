package siteapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/sites/siteapi"
)

// storage is the resource as the API server has it. What the API server adds is tested in fleet/hub.
func storage(t *testing.T) (rest.StandardStorage, *sites.Store) {
	t.Helper()
	return storageAt(t, filepath.Join(t.TempDir(), "sites.db"))
}

func storageAt(t *testing.T, file string) (rest.StandardStorage, *sites.Store) {
	t.Helper()
	store, err := sites.Open(t.Context(), sites.Config{Path: file})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	_, info, err := siteapi.Group(store, nil)
	if err != nil {
		t.Fatal(err)
	}
	s, ok := info.VersionedResourcesStorageMap[api.InventoryVersion.Version]["sites"].(rest.StandardStorage)
	if !ok {
		t.Fatal("the resource lacks a verb")
	}
	return s, store
}

func create(t *testing.T, s rest.StandardStorage, name string, set map[string]string) *api.Site {
	t.Helper()
	made, err := s.Create(t.Context(), &api.Site{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: set}}, nil, &metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return made.(*api.Site)
}

// Everything that is wrong is said at once.
func TestValidation(t *testing.T) {
	s, _ := storage(t)
	value := func(json string) map[string]api.Value { return map[string]api.Value{"a": {JSON: json}} }
	for _, row := range []struct {
		name string
		site api.Site
		want []string // none: it is fine
	}{
		{"fine", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "store-1"}, Spec: api.SiteSpec{TimeZone: "Europe/Oslo", Variables: value("true")}}, nil},
		{"its name", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "Store"}}, []string{"metadata.name"}},
		{"no name", api.Site{}, []string{"metadata.name"}},
		{"a long name", api.Site{ObjectMeta: metav1.ObjectMeta{Name: strings.Repeat("a", 64)}}, []string{"metadata.name"}},
		{"two at once", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "b"}, Spec: api.SiteSpec{TimeZone: "Local", Variables: value("1.5")}}, []string{"spec.timeZone", "spec.variables[a]"}},
		{"a label", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "c", Labels: map[string]string{"a b": ""}}}, []string{"metadata.labels"}},
		{"a budget", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "d"}, Spec: api.SiteSpec{Network: api.NetworkProfile{BytesPerSecond: -1}}}, []string{"spec.network.bytesPerSecond"}},
		{"too much", api.Site{ObjectMeta: metav1.ObjectMeta{Name: "e"}, Spec: api.SiteSpec{Variables: value(strconv.Quote(strings.Repeat("x", 20_000)))}}, []string{"spec.variables"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, err := s.Create(t.Context(), &row.site, nil, &metav1.CreateOptions{})
			if len(row.want) == 0 {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if !apierrors.IsInvalid(err) {
				t.Fatalf("got %v", err)
			}
			for _, path := range row.want {
				if !strings.Contains(err.Error(), path) {
					t.Errorf("%s is not named in: %v", path, err)
				}
			}
		})
	}
}

func TestListing(t *testing.T) {
	s, store := storage(t)
	for i := range 5 {
		create(t, s, fmt.Sprintf("s%d", i), map[string]string{"odd": fmt.Sprint(i%2 == 1)})
	}
	err := store.Modify(t.Context(), "s3", func(o *api.Site) (bool, error) { o.Status.Phase = api.PhaseConnected; return true, nil })
	if err != nil {
		t.Fatal(err)
	}
	list := func(o metainternal.ListOptions) (names []string) {
		t.Helper()
		for {
			got, err := s.List(t.Context(), &o)
			if err != nil {
				t.Fatal(err)
			}
			page := got.(*api.SiteList)
			for i := range page.Items {
				names = append(names, page.Items[i].Name)
			}
			if o.Continue = page.Continue; o.Continue == "" {
				return names
			}
		}
	}
	odd := labels.SelectorFromSet(labels.Set{"odd": "true"})
	for _, row := range []struct {
		name string
		o    metainternal.ListOptions
		want string
	}{
		{"all", metainternal.ListOptions{}, "s0 s1 s2 s3 s4"},
		{"pages", metainternal.ListOptions{Limit: 2}, "s0 s1 s2 s3 s4"},
		{"pages of some", metainternal.ListOptions{Limit: 1, LabelSelector: odd}, "s1 s3"},
		{"by name", metainternal.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "s2")}, "s2"},
		{"by name, not of these", metainternal.ListOptions{FieldSelector: fields.OneTermEqualSelector("metadata.name", "s2"), LabelSelector: odd}, ""},
		{"by phase, in pages", metainternal.ListOptions{Limit: 1, FieldSelector: fields.OneTermEqualSelector("status.phase", "Connected")}, "s3"},
	} {
		if got := strings.Join(list(row.o), " "); got != row.want {
			t.Errorf("%s: %s", row.name, got)
		}
	}
	for _, token := range []string{"!", "e30x", "bm9uc2Vuc2U"} {
		if _, err := s.List(t.Context(), &metainternal.ListOptions{Continue: token}); !apierrors.IsBadRequest(err) {
			t.Errorf("continue %q: %v", token, err)
		}
	}
}

func TestWatching(t *testing.T) {
	s, store := storage(t)
	create(t, s, "a", map[string]string{"k": "1"})
	create(t, s, "b", map[string]string{"k": "2"})
	begin := func(o metainternal.ListOptions) watch.Interface {
		t.Helper()
		w, err := s.Watch(t.Context(), &o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.Stop)
		return w
	}
	expect := func(w watch.Interface, kind watch.EventType, name string) *api.Site {
		t.Helper()
		select {
		case e := <-w.ResultChan():
			o, ok := e.Object.(*api.Site)
			if !ok || e.Type != kind || o.Name != name {
				t.Fatalf("got %s %+v, want %s of %q", e.Type, e.Object, kind, name)
			}
			return o
		case <-time.After(time.Minute):
			t.Fatalf("nothing; want %s of %q", kind, name)
		}
		panic("unreachable")
	}
	one := labels.SelectorFromSet(labels.Set{"k": "1"})
	initial := true
	all := begin(metainternal.ListOptions{SendInitialEvents: &initial, AllowWatchBookmarks: true})
	expect(all, watch.Added, "a")
	expect(all, watch.Added, "b")
	if mark := expect(all, watch.Bookmark, ""); mark.Annotations[metav1.InitialEventsAnnotationKey] != "true" || mark.ResourceVersion == "" {
		t.Errorf("the end of the beginning: %+v", mark.ObjectMeta)
	}
	ones := begin(metainternal.ListOptions{LabelSelector: one})
	expect(ones, watch.Added, "a")
	move := func(name, k string) {
		t.Helper()
		if err := store.Modify(t.Context(), name, func(o *api.Site) (bool, error) { o.Labels["k"] = k; return true, nil }); err != nil {
			t.Fatal(err)
		}
	}
	move("b", "1")
	expect(ones, watch.Added, "b")
	expect(all, watch.Modified, "b")
	move("a", "2")
	gone := expect(ones, watch.Deleted, "a")
	expect(all, watch.Modified, "a")
	if _, _, err := s.Delete(t.Context(), "a", nil, &metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(all, watch.Deleted, "a")
	move("b", "3") // the deletion of a site that it does not select is nothing to this one
	expect(ones, watch.Deleted, "b")

	again := begin(metainternal.ListOptions{ResourceVersion: gone.ResourceVersion})
	expect(again, watch.Deleted, "a")
	if _, err := s.Watch(t.Context(), &metainternal.ListOptions{ResourceVersion: "x"}); !apierrors.IsBadRequest(err) {
		t.Errorf("a version of nobody: %v", err)
	}
}

func TestTable(t *testing.T) {
	s, _ := storage(t)
	site := create(t, s, "a", nil)
	site.Status = api.SiteStatus{Phase: api.PhaseConnected, Current: "r-1", Desired: "r-2", Apps: api.AppCounts{Total: 3, Ready: 2}, Message: "pos: no"}
	table, err := s.ConvertToTable(t.Context(), site, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%v %v", table.Rows[0].Cells[:4], table.Rows[0].Cells[6]); got != "[a Connected r-1 -> r-2 2/3] pos: no" || len(table.Rows[0].Cells) != len(table.ColumnDefinitions) {
		t.Errorf("row %s, %d columns", got, len(table.ColumnDefinitions))
	}
}

// kubectl explain has something to say about every field of a site.
func TestFieldsAreExplained(t *testing.T) {
	for name, definition := range siteapi.GetOpenAPIDefinitions(func(path string) spec.Ref { return spec.MustCreateRef(path) }) {
		if strings.HasSuffix(name, "List") {
			continue
		}
		for field, p := range definition.Schema.Properties {
			if p.Description == "" {
				t.Errorf("nothing about %s of %s: add a comment to the field, then go generate ./fleet/hub/sites/siteapi", field, name)
			}
		}
	}
}

func TestWholeTables(t *testing.T) {
	const table = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
	for _, row := range []struct {
		name, accept, query string
		sites               int
		want                string
	}{
		{"kubectl get", table, "labelSelector=a&limit=500", 10_000, "labelSelector=a"},
		{"a size of pages that somebody chose", table, "limit=7", 10_000, "limit=7"},
		{"a later page", table, "continue=x&limit=500", 10_000, "continue=x&limit=500"},
		{"objects", "application/json", "limit=500", 10_000, "limit=500"},
		{"too many to hold", table, "limit=500", 100_000, "limit=5000"},
		{"a later page of so many", table, "continue=x&limit=500", 100_000, "continue=x&limit=5000"},
		{"a chosen size, of so many", table, "limit=7", 100_000, "limit=7"},
	} {
		r := httptest.NewRequest(http.MethodGet, "/apis/"+api.InventoryVersion.String()+"/sites?"+row.query, nil)
		r.Header.Set("Accept", row.accept)
		got := "not passed on"
		next := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.URL.RawQuery })
		siteapi.WholeTables(next, func() int { return row.sites }).ServeHTTP(httptest.NewRecorder(), r)
		if got != row.want {
			t.Errorf("%s: %q, want %q", row.name, got, row.want)
		}
	}
}
