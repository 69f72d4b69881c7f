package verdict

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestAFleetDeclinesBackups(t *testing.T) {
	for object, want := range map[string]string{
		``:                 "[shop/ledger]",
		`{"metadata": {}}`: "[shop/ledger]",
		`{"metadata": {"annotations": {"fleet.atoll.dev/backups": "declined"}}}`: "[]",
	} {
		answers := map[string]string{
			"atoll": object, "deployments": "{}", "statefulsets": "{}",
			"persistentvolumeclaims": `{"items": [{"metadata": {"namespace": "shop", "name": "ledger"}, "spec": {"volumeName": "v"}}]}`,
		}
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			answer := answers[path.Base(r.URL.Path)]
			if answer == "" {
				http.NotFound(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, answer)
		}))
		t.Cleanup(api.Close)
		m := &member{Site: Site{Admin: checktest.Must(kubernetes.NewForConfig(&rest.Config{Host: api.URL}))}}
		if got, err := m.unsavedClaims(t.Context()); err != nil || fmt.Sprint(got) != want {
			t.Errorf("with the settings %q: %v, %v", object, got, err)
		}
	}
}
