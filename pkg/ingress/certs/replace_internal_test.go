package certs

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

func TestReplaceCA(t *testing.T) {
	siteWith := func(data map[string][]byte, err error) *fake.Clientset {
		if err != nil {
			t.Fatal(err)
		}
		return fake.NewClientset(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: caSecret().Namespace, Name: caSecret().Name}, Data: data})
	}
	replace := func(site *fake.Clientset, rekey string, wantExternal bool) string {
		fingerprint, external, err := ReplaceCA(t.Context(), site, rekey)
		if err != nil || external != wantExternal {
			t.Errorf("external = %v, err = %v", external, err)
		}
		return fingerprint
	}
	site := siteWith(siteca.NewRoot(time.Now()))
	if first := replace(site, "first", false); first != replace(site, "first", false) || first == replace(site, "second", false) {
		t.Error("the CA is not replaced exactly once for each rekey")
	}
	own := certtest.NewCA()
	owned := siteWith(map[string][]byte{"tls.crt": own.CertPEM, "tls.key": own.KeyPEM}, nil)
	if replace(owned, "first", true) != "" || replace(fake.NewClientset(), "first", false) != "" {
		t.Error("an external or missing CA was replaced")
	}
}
