package hub_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"testing"

	"github.com/jackc/pgx/v5"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/datastore/external/postgrestest"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// The site tables have version 3, and the objects are of Kubernetes 1.36.
func TestHubStartsOnPostgreSQLOf01(t *testing.T) {
	startOnPostgreSQL(t, "fe72cdf/hub/postgres.tar.zst")
}

// The database also has the fence, the timelines and the column last_change.
func TestHubStartsOnPostgreSQLOf06(t *testing.T) {
	startOnPostgreSQL(t, "993c5ade/hub/postgres.tar.zst")
}

// startOnPostgreSQL starts a new replica, which has nothing but the dump of a release's database and the shared secret.
func startOnPostgreSQL(t *testing.T, fixture string) {
	if ranInChild(t) {
		return
	}
	ctx, f := t.Context(), releasedtest.Open(t, fixture)
	database := postgrestest.Start(t, "postgres")
	stored := loadDump(t, database, string(f.Read("dump.sql")))
	startOn(t, t.TempDir(), database, string(f.Read("secret")))

	expectServed(t, fixture, stored)
	secret := checktest.Must(shared.kube.CoreV1().Secrets("default").Get(ctx, "key", metav1.GetOptions{}))
	if got := string(secret.Data["key"]); got != "4711" {
		t.Errorf("the Secret holds %q", got)
	}
	if !bytes.Equal(checktest.Must(os.ReadFile(pki.PathsIn(shared.dir).ServerCA.Cert)), f.Read("server-ca.crt")) {
		t.Error("the hub has another CA than the one that its sites trust")
	}
	expectSitesKept(t, f)
	var waiting struct{ Items []enrol.Waiting }
	admin(t, http.MethodGet, "/v1/waiting", nil, &waiting)
	if w := waiting.Items; len(w) != 1 || w[0].Wish != "unknown" || w[0].Hardware != "a till" {
		t.Errorf("the waiting sites are %+v", w)
	}
	expectWorkGoesOn(t, "shop-00000", string(bytes.TrimSpace(f.Read("user-token"))), "new prices\nthe apps\n")
}

// loadDump fills an empty database, and returns the API's objects in kine's table.
func loadDump(t *testing.T, database, dump string) (objects []storedObject) {
	ctx := t.Context()
	conn := checktest.Must(pgx.Connect(ctx, database))
	defer func() { checktest.NoError(t, conn.Close(ctx)) }()
	checktest.Must(conn.Exec(ctx, dump))
	rows := checktest.Must(conn.Query(ctx, `SELECT name, value, id FROM public.kine
		WHERE id IN (SELECT max(id) FROM public.kine GROUP BY name) AND deleted = 0`))
	var o storedObject
	checktest.Must(pgx.ForEachRow(rows, []any{&o.key, &o.value, &o.revision}, func() error {
		if o.isServed() {
			objects = append(objects, o)
		}
		return nil
	}))
	return objects
}

// expectSitesKept compares the sites with what the release's kubectl printed while they were still connected.
func expectSitesKept(t *testing.T, f releasedtest.Fixture) {
	var printed struct{ Items []json.RawMessage }
	f.Must(json.Unmarshal(f.Read("sites.json"), &printed))
	if len(printed.Items) != 4 {
		t.Fatalf("the release printed %d sites", len(printed.Items))
	}
	for _, item := range printed.Items {
		var was metav1.PartialObjectMetadata
		f.Must(json.Unmarshal(item, &was))
		var site api.Site
		admin(t, http.MethodGet, "/apis/"+api.InventoryVersion.String()+"/sites/"+was.Name, nil, &site)
		releasedtest.Whole(t, item, site,
			".metadata.resourceVersion", ".status.phase", ".status.since", ".status.lastSeen", ".status.hub", ".status.uplink")
	}
}
