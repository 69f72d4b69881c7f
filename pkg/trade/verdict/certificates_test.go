package verdict

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/config"
)

func TestCertificatesOfRegistriesExpire(t *testing.T) {
	now := time.Now()
	file := func(name string, days int) string {
		return certtest.Issue(nil, name, x509.Certificate{NotBefore: now.AddDate(-1, 0, 0), NotAfter: now.AddDate(0, 0, days)}).File(t)
	}
	cfg := config.Config{PrivateRegistry: filepath.Join(t.TempDir(), "registries.yaml")}
	if due := expiringFiles(cfg, now); due != nil {
		t.Errorf("without the file: %v", due)
	}
	checktest.NoError(t, os.WriteFile(cfg.PrivateRegistry, fmt.Appendf(nil, `configs:
  a.example: {tls: {ca_file: %q, cert_file: %q}}
  b.example: {tls: {ca_file: %q, cert_file: %q}}
  c.example: {auth: {username: ann, password: secret}}
`, file("old-ca", 29), file("new-client", 31), file("new-ca", 31), file("old-client", 3)), 0o600))
	var got []string
	for _, c := range expiringFiles(cfg, now) {
		got = append(got, c.Name+": "+c.Source)
	}
	want := []string{"old-ca: ca_file for a.example in registries.yaml", "old-client: cert_file for b.example in registries.yaml"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
