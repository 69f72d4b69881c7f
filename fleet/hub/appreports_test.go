package hub_test

import (
	"fmt"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// A viewer of one region reads and watches the apps of its sites, and of no others.
func TestAppReports(t *testing.T) {
	ctx, resource := t.Context(), api.InventoryVersion.WithResource("appreports")
	report := func(site string, state wire.State) {
		t.Helper()
		if _, err := shared.hub.Sites().Report(ctx, site, &wire.Report{Apps: []wire.AppStatus{{Name: "till", State: state}}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"rep-north", "rep-south"} {
		makeSite(t, name, name)
		report(name, wire.StatePending)
	}
	look := as(t, userToken(t, "rep-vera", "viewer", "rep-south").Token).Resource(resource)
	list, err := look.List(ctx, metav1.ListOptions{})
	if err != nil || len(list.Items) != 1 || !strings.Contains(fmt.Sprint(list.Items[0]), "state:pending") {
		t.Fatalf("list: %v, %v", list, err)
	}
	if _, err := look.Get(ctx, "rep-north", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("of another region: %v", err)
	}
	if err := shared.objects.Resource(resource).Delete(ctx, "rep-south", metav1.DeleteOptions{}); !apierrors.IsMethodNotSupported(err) {
		t.Errorf("delete: %v", err)
	}
	// watchUntil follows what happened since the list.
	watchUntil := func(kind watch.EventType, text string) {
		t.Helper()
		seconds := int64(20)
		w, err := look.Watch(ctx, metav1.ListOptions{ResourceVersion: list.GetResourceVersion(), TimeoutSeconds: &seconds})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Stop()
		for e := range w.ResultChan() {
			got := fmt.Sprint(e.Object)
			if strings.Contains(got, "state:failed") {
				t.Errorf("it is not hers: %s", got)
			}
			if e.Type == kind && strings.Contains(got, text) {
				return
			}
		}
		t.Errorf("nothing is %s with %s", kind, text)
	}
	report("rep-north", wire.StateFailed)
	report("rep-south", wire.StateProgressing) // which changes none of the site's numbers
	watchUntil(watch.Modified, "state:progressing")
	if _, err := shared.objects.Resource(sitesResource).Patch(ctx, "rep-south", types.MergePatchType, []byte(`{"metadata":{"labels":{"region":"rep-north"}}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	report("rep-south", wire.StateFailed)
	watchUntil(watch.Deleted, "name:rep-south")
}
