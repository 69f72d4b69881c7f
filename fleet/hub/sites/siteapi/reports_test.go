package siteapi_test

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metainternal "k8s.io/apimachinery/pkg/apis/meta/internalversion"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/registry/rest"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/sites/siteapi"
)

// No answer has the apps of a whole large fleet, and none pretends to.
func TestReportsComeInPages(t *testing.T) {
	_, store := storage(t)
	var all errgroup.Group
	for i := range 1001 {
		all.Go(func() error {
			_, err := store.Create(t.Context(), &api.Site{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("s", i)}})
			return err
		})
	}
	if err := all.Wait(); err != nil {
		t.Fatal(err)
	}
	_, info, err := siteapi.Group(store, nil)
	if err != nil {
		t.Fatal(err)
	}
	reports := info.VersionedResourcesStorageMap[api.InventoryVersion.Version]["appreports"].(rest.Lister)
	if _, err := reports.List(t.Context(), nil); !apierrors.IsBadRequest(err) {
		t.Errorf("without a limit: %v", err)
	}
	o := &metainternal.ListOptions{Limit: 5000}
	for _, want := range []int{1000, 1} {
		got, err := reports.List(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		page := got.(*api.AppReportList)
		if o.Continue = page.Continue; len(page.Items) != want || (page.Continue == "") != (want == 1) {
			t.Errorf("a page of %d, not %d; continue %q", len(page.Items), want, page.Continue)
		}
	}
}
