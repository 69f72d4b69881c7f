package siteca_test

import (
	"bytes"
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

func TestIntermediateOfTheFifthRelease(t *testing.T) {
	f := releasedtest.Open(t, "cb6f6711/shop.tar.zst")
	var secret corev1.Secret
	f.Must(json.Unmarshal(f.Read("app-ca.json"), &secret))
	if secret.Name != appcert.CASecret {
		t.Errorf("the release's Secret is %s, and today's %s", secret.Name, appcert.CASecret)
	}
	ca, err := siteca.ParseIntermediate(secret.Data, secret.CreationTimestamp.Time)
	f.Must(err)
	if ca.Site != releasedtest.Site || !bytes.Equal(ca.Root, f.Read("app-root.crt")) {
		t.Errorf("the CA is that of %q, with the root\n%s", ca.Site, ca.Root)
	}
}
