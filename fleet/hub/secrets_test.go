package hub_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/secrets"
)

func secretManifest(name, password string) string {
	return fmt.Sprintf("apiVersion: v1\nkind: Secret\nmetadata:\n  name: %s\n  namespace: default\nstringData:\n  password: %s\n", name, password)
}

// Secrets in Git: encrypted to the hub, sealed to each site, and readable by nobody else on the way.
func TestSecretsReachTheirSitesAlone(t *testing.T) {
	const hidden = "correct-horse-battery-7431"
	shops := map[string]*shop{}
	for _, name := range []string{"vault-a", "vault-b"} {
		if _, err := shared.objects.Resource(sitesResource).Create(t.Context(), site(name, map[string]any{"vault": name}, nil), metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		var made hubapi.MadeToken
		admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: name}, &made)
		shops[name] = open(t, enrolShop(t, "", made.Text))
		awaitPhase(t, name, "Connected")
	}
	var key struct{ Recipient string }
	admin(t, http.MethodGet, "/v1/secrets/recipient", nil, &key)

	c := newClone(t)
	c.git("remote", "add", "hub", userURL(t, "vaulter", "atoll-fleet-editor", "fleet"))
	if c.git("ls-remote", "hub", "main") != "" {
		c.git("pull", "-q", "hub", "main")
	}
	files := map[string]string{
		"fleet.yaml": "fleet: 1\n", "keys/app.yaml": "targets:\n  - sites: vault=vault-a\n", "keys/till.yaml": secretManifest("till", hidden),
		"keys-b/app.yaml": "targets:\n  - sites: vault=vault-b\n", "keys-b/till.yaml": secretManifest("till", "of-the-other-shop-1"),
	}
	c.commit("in clear text", files)
	out, err := c.try("push", "hub", "main")
	if err == nil || !strings.Contains(out, "keys/till.yaml:7") || !strings.Contains(out, "clear text") || strings.Contains(out, hidden) {
		t.Fatalf("a secret in clear text: %v\n%s", err, out)
	}
	c.git("reset", "-q", "--soft", strings.TrimSpace(c.git("rev-list", "--max-parents=0", "HEAD")))

	encrypt := func(name, to string) string {
		text, err := secrets.Encrypt([]byte(files[name]), []string{to}, "", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	// To somebody else: refused, and the terminal says what to do.
	other, err := secrets.LoadKeyring(filepath.Join(t.TempDir(), "key"))
	if err != nil {
		t.Fatal(err)
	}
	c = newClone(t)
	c.git("remote", "add", "hub", userURL(t, "vaulter-2", "atoll-fleet-editor", "fleet"))
	if c.git("ls-remote", "hub", "main") != "" {
		c.git("pull", "-q", "hub", "main")
	}
	for _, name := range []string{"fleet.yaml", "keys/app.yaml", "keys-b/app.yaml"} {
		c.write(map[string]string{name: files[name]})
	}
	c.commit("to somebody else", map[string]string{"keys/till.yaml": encrypt("keys/till.yaml", other.Recipient()), "keys-b/till.yaml": encrypt("keys-b/till.yaml", key.Recipient)})
	if out, err := c.try("push", "hub", "main"); err == nil || !strings.Contains(out, "not encrypted to this hub") {
		t.Errorf("a secret for somebody else: %v\n%s", err, out)
	}
	// One value in clear text beside the encrypted one.
	beside := strings.Replace(encrypt("keys/till.yaml", key.Recipient), "stringData:\n", "stringData:\n  pin: \"0815-in-clear\"\n", 1)
	c.commit("beside", map[string]string{"keys/till.yaml": beside})
	if out, err := c.try("push", "hub", "main"); err == nil || !strings.Contains(out, "stringData.pin") {
		t.Errorf("a clear value beside an encrypted one: %v\n%s", err, out)
	}
	c.git("reset", "-q", "--soft", "HEAD~")
	c.commit("encrypted", map[string]string{"keys/till.yaml": encrypt("keys/till.yaml", key.Recipient)})
	release := between(c.git("push", "hub", "main"), "Release ", "\n")
	awaitRelease(t, "vault-a", release)
	awaitRelease(t, "vault-b", release)

	mine := told(t, shops["vault-a"], "keys")
	values, err := secrets.Unseal(mine.Secrets, shops["vault-a"].id.Seal, "vault-a", mine.Bundle)
	if err != nil || len(values) != 1 || values[0].Value != hidden {
		t.Fatalf("the site reads %v, %v", values, err)
	}
	// The attack: the other site has the sealed document, and fetches the bundle.
	thief := shops["vault-b"]
	if _, err := secrets.Unseal(mine.Secrets, thief.id.Seal, "vault-a", mine.Bundle); !errors.Is(err, secrets.ErrSealed) {
		t.Errorf("another site reads the document: %v", err)
	}
	var bundle []byte
	if err := thief.ask(t.Context(), http.MethodGet, wire.PathBlobs+string(mine.Bundle), nil, &bundle); err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(bundle, []byte("ENC[AES256_GCM")) {
		t.Errorf("the bundle has no encrypted value: %s", bundle)
	}
	for _, clear := range inAllForms(hidden) {
		if bytes.Contains(bundle, clear) {
			t.Errorf("the bundle gives the secret away: %s", bundle)
		}
	}
	if _, err := other.Open(firstObject(t, bundle)); !errors.Is(err, secrets.ErrNotForHub) {
		t.Errorf("the values of the bundle open with a key of somebody: %v", err)
	}
	theirs := told(t, thief, "keys-b")
	if d, _ := thief.now(); len(d.Apps) == 0 || bytes.Equal(theirs.Secrets, mine.Secrets) {
		t.Errorf("the other site was told %+v", d)
	}
	nothingInClear(t, hidden)
}

// told is what a site was told about an app.
func told(t *testing.T, s *shop, app string) wire.App {
	t.Helper()
	d, err := s.now()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range d.Apps {
		if a.Name == app {
			return a
		}
	}
	t.Fatalf("%s was told nothing of %s: %+v", s.id.Site, app, d)
	return wire.App{}
}

func firstObject(t *testing.T, bundle []byte) map[string]any {
	t.Helper()
	b, err := wire.DecodeBundle(bundle)
	if err != nil || len(b.Objects) == 0 {
		t.Fatalf("the bundle: %v", err)
	}
	return b.Objects[0]
}

func inAllForms(secret string) [][]byte {
	return [][]byte{[]byte(secret), []byte(base64.StdEncoding.EncodeToString([]byte(secret)))}
}

// nothingInClear looks through the data folder and the log of the hub.
func nothingInClear(t *testing.T, secret string) {
	t.Helper()
	looked := 0
	err := filepath.WalkDir(shared.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil //nolint:nilerr // files come and go
		}
		data, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		looked++
		for _, clear := range inAllForms(secret) {
			if bytes.Contains(data, clear) {
				t.Errorf("%s holds the secret", path)
			}
		}
		return err
	})
	if err != nil || looked < 20 {
		t.Errorf("looked at %d files: %v", looked, err)
	}
	if strings.Contains(shared.logs.String(), secret) {
		t.Error("the log holds the secret")
	}
}
