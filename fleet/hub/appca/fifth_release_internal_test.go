package appca

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/content"
	"github.com/atollhq/atoll/internal/releasedtest"
)

// After an upgrade, the hub must serve the root that tills hold, and must not revoke the site's intermediate.
func TestCAOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	store, err := sites.Open(t.Context(), sites.Config{Path: f.SiteDatabase()})
	f.Must(err)
	defer func() { f.Must(store.Close()) }()
	keys, err := content.LoadKeys(f.HubFile("signing"))
	f.Must(err)
	s, err := New(Config{Sites: store, SigningKeys: []ed25519.PrivateKey{keys.Current()}})
	f.Must(err)

	served := httptest.NewRecorder()
	s.serveRoots(served, nil)
	if served.Body.String() != string(f.Read("app-root.crt")) {
		t.Errorf("the hub serves another root:\n%s", served.Body)
	}

	all, _, err := s.readAll(t.Context())
	f.Must(err)
	if len(all) != 1 || all[0].Site != releasedtest.Site || s.rootAmong(all[0].last().Root) == nil {
		t.Fatalf("the intermediates are %+v", all)
	}
	intermediate, err := x509.ParseCertificate(all[0].Certificate)
	f.Must(err)
	l, err := s.makeLists(t.Context(), all[0].last().At.Add(time.Hour))
	f.Must(err)
	block, _ := pem.Decode(l.sites) // has only the lists of valid intermediates
	if block == nil {
		t.Fatal("the site's intermediate no longer counts as valid")
	}
	list, err := x509.ParseRevocationList(block.Bytes)
	f.Must(err)
	f.Must(list.CheckSignatureFrom(intermediate))
}
