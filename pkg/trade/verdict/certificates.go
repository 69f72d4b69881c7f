package verdict

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/expiry"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/images/registries"
	"github.com/atollhq/atoll/pkg/ingress/certs"
)

// certificatesEvery limits the reading of certificates, since the hub's verdict is made every few seconds.
const certificatesEvery = 20 * time.Second

// expiring is the last reading of the certificates.
type expiring struct {
	mu      sync.Mutex
	readAt  time.Time
	ingress []expiry.Certificate // stands while the API does not answer
	all     []expiry.Certificate
}

// Expiring returns the owner's certificates that the site depends on and that expire soon, the first to expire first.
// They do not change the verdict, which would otherwise hide real faults for a month. Callers must not change the list.
func (s *Service) Expiring(ctx context.Context) []expiry.Certificate {
	m := s.site.Load()
	if m == nil {
		return nil
	}
	e := &m.expiring
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if now.Sub(e.readAt) < certificatesEvery {
		return e.all
	}
	if m.cachesSynced() {
		ctx, cancel := context.WithTimeout(ctx, gatherWithin)
		defer cancel()
		if due, err := m.expiringSecrets(ctx, now); err != nil {
			m.Log.Debug("the expiry of the ingress certificates is not known", "err", err)
		} else {
			e.ingress = due
		}
		e.readAt = now
	}
	e.all = slices.Concat(e.ingress, m.Settings().Accepted.Expiring(now), expiringFiles(m.Config, now))
	slices.SortFunc(e.all, func(a, b expiry.Certificate) int {
		return cmp.Or(a.NotAfter.Compare(b.NotAfter), cmp.Compare(a.Source, b.Source))
	})
	return e.all
}

func (m *member) expiringSecrets(ctx context.Context, now time.Time) ([]expiry.Certificate, error) {
	due, err := certs.Expiring(ctx, m.Admin, now)
	if err != nil || !m.Settings().Accepted.Spec.Certificates.FromHub() {
		return due, err
	}
	intermediate, err := certs.ExpiringIntermediate(ctx, m.Admin, now)
	return append(due, intermediate...), err
}

// expiringFiles covers the files that this server's settings name. The users of a file report if it is unreadable.
func expiringFiles(cfg config.Config, now time.Time) (due []expiry.Certificate) {
	const restart = ", on every server, and restart atoll"
	for _, f := range []struct{ setting, path string }{
		{"hub-ca-file", cfg.HubCAFile}, {"datastore-cafile", cfg.DatastoreCAFile}, {"snapshot-s3-ca-file", cfg.SnapshotS3CAFile},
	} {
		if text, err := os.ReadFile(f.path); err == nil {
			source := expiry.Source{Name: "the setting " + f.setting, Remedy: settings.ReplaceCA + restart}
			due = append(due, source.Bundle(expiry.Parse(text), now)...)
		}
	}
	if text, err := os.ReadFile(cfg.DatastoreCertFile); err == nil {
		source := expiry.Source{Name: "the setting datastore-certfile", Remedy: "replace the file" + restart}
		due = append(due, source.Chain(expiry.Parse(text), false, now)...)
	}
	return append(due, expiringRegistries(cfg.PrivateRegistry, now)...)
}

// expiringRegistries covers the files that registries.yaml names. containerd reads them at each pull, so a new one
// needs no restart. Mistakes in registries.yaml are reported where it is applied.
func expiringRegistries(path string, now time.Time) (due []expiry.Certificate) {
	file, _ := registries.Load(path)
	for _, host := range slices.Sorted(maps.Keys(file.Configs)) {
		tls := file.Configs[host].TLS
		if tls == nil {
			continue
		}
		if text, err := os.ReadFile(tls.CAFile); err == nil {
			source := expiry.Source{Name: "ca_file for " + host + " in registries.yaml", Remedy: settings.ReplaceCA + ", on every node"}
			due = append(due, source.Bundle(expiry.Parse(text), now)...)
		}
		if text, err := os.ReadFile(tls.CertFile); err == nil {
			source := expiry.Source{Name: "cert_file for " + host + " in registries.yaml", Remedy: "replace the file and its key on every node"}
			due = append(due, source.Chain(expiry.Parse(text), false, now)...)
		}
	}
	return due
}
