package recovery_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestTheBackupsOfADeletedSiteAreDeleted(t *testing.T) {
	w := newWorld(t)
	remove := func(site string) error {
		return w.serve(w.mux.ServeHTTP, http.MethodDelete, "/v1/site-backups/"+site, nil, new(any))
	}
	refused := func(site, want string) {
		t.Helper()
		if err := remove(site); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", site, err, want)
		}
	}
	deleteSite := func(name string) {
		_, err := w.rows.Delete(t.Context(), name, "")
		w.must(err)
	}
	w.failOver()
	w.lose("c")
	refused("c", "still a site of the fleet")
	refused("No_Name", "not the name of a site")
	deleteSite("b")
	refused("b", "hold the data of a")
	deleteSite("c")
	w.denied = "c"
	refused("c", "no admin grant")
	w.denied = ""
	w.must(remove("c"))
	w.must(remove("c"))
	if !slices.Equal(w.deleted, []string{"c", "c"}) || !slices.Contains(w.audit, "ann site.backups.delete") {
		t.Errorf("deleted %v, audit %v", w.deleted, w.audit)
	}

	site := &api.Site{}
	site.Name = "c"
	_, err := w.rows.Create(t.Context(), site)
	w.must(err)
	w.enrol("c", "c2")
	if orders := w.ask("c", wire.RecoveryReport{Blank: true}); len(orders) > 0 {
		t.Errorf("a new shop of that name gets the orders %+v", orders)
	}
}
