package hub_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/channel"
	"github.com/atollhq/atoll/internal/contract/backup"
)

func TestASiteStoresBackupsOverItsConnection(t *testing.T) {
	const name, id = "backups-a", "0123456789abcdef"
	if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site(name, nil, nil), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
	connection := open(t, enrolShop(t, "", made.Text)).client
	awaitPhase(t, name, "Connected")
	backupsOf := func(site string) backup.HubClient {
		return backup.HubClient{Transport: connection, URL: channel.BaseURL + wire.PathBackups + site + "/"}
	}
	pack := make([]byte, 4<<20)
	_, _ = rand.Read(pack)
	if err := backupsOf(name).Put(t.Context(), id+"/pack-1", pack); err != nil {
		t.Fatal(err)
	}
	if got, err := backupsOf(name).Get(t.Context(), id+"/pack-1", backup.MaxObjectBytes); err != nil || !bytes.Equal(got, pack) {
		t.Errorf("%d bytes come back: %v", len(got), err)
	}
	// The refusal must arrive although the hub does not read the body.
	if err := backupsOf("backups-b").Put(t.Context(), id+"/pack-1", pack); !errors.Is(err, backup.ErrRefused) {
		t.Errorf("an upload under another site's name: %v", err)
	}
	if _, err := backupsOf("backups-b").List(t.Context(), ""); !errors.Is(err, backup.ErrRefused) {
		t.Errorf("another site's listing: %v", err)
	}

	const path = "/v1/site-backups/" + name
	for _, row := range []struct {
		role, region string
		list, remove int
	}{
		{"admin", "south", http.StatusForbidden, http.StatusForbidden},
		{"operator", "", http.StatusOK, http.StatusForbidden},
		{"admin", "", http.StatusOK, http.StatusNoContent},
	} {
		token := userToken(t, "backups-"+row.role+row.region, row.role, row.region).Token
		if status, body := call(t, shared.nobody, token, http.MethodGet, path, nil); status != row.list || (status == http.StatusOK && !strings.Contains(body, id)) {
			t.Errorf("%+v lists: %d %s", row, status, body)
		}
		if status, body := call(t, shared.nobody, token, http.MethodDelete, path+"/"+id, nil); status != row.remove {
			t.Errorf("%+v deletes: %d %s", row, status, body)
		}
	}
	if objects, err := backupsOf(name).List(t.Context(), ""); err != nil || len(objects) > 0 {
		t.Errorf("%v is left: %v", objects, err)
	}
}
