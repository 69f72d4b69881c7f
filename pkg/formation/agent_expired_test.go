package formation_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// A till is off for two years, and all tokens of before have ended. Only its certificates' time is forgiven.
func TestAgentThatWasOffForYearsNeedsNoToken(t *testing.T) {
	for _, row := range []struct {
		name string
		do   func(t *testing.T, s *site, m *member)
		want error // of a renewal; nil when the node is a member again
	}{
		{"nothing else", func(*testing.T, *site, *member) {}, nil},
		{"another site has the address of a server", func(t *testing.T, s *site, m *member) {
			other := startSite(t)
			later(other, m, 2*365*24*time.Hour)
			renewServer(t, other)
			file := filepath.Join(m.dir, "agent", "etc", "cluster.json")
			known := strings.Replace(read(t, file), s.url, other.url+`", "`+s.url, 1)
			if err := os.WriteFile(file, []byte(known), 0o600); err != nil {
				t.Fatal(err)
			}
		}, nil},
		{"its Node was deleted", func(t *testing.T, s *site, _ *member) { s.kube.change(t, formation.PasswordSecret("a1"), nil) }, formation.ErrUnknownNode},
		{"another machine has its name", func(t *testing.T, s *site, _ *member) {
			s.kube.change(t, formation.PasswordSecret("a1"), nil)
			if err := s.secrets.Claim(t.Context(), "a1", passwordB); err != nil {
				t.Fatal(err)
			}
		}, formation.ErrNameTaken},
		{"somebody has its certificate alone", func(t *testing.T, _ *site, m *member) { forgetPassword(t, m) }, formation.ErrCertificate},
		{"it shows the certificate of another node", func(t *testing.T, s *site, m *member) {
			bundle, err := join(t, s, s.agent.Full(), node(t, "a2", passwordB))
			if err != nil {
				t.Fatal(err)
			}
			other := t.TempDir()
			if err := bundle.Certificates.Save(other, bundle.Keys); err != nil {
				t.Fatal(err)
			}
			swap(t, m, pki.PathsIn(other).KubeletClient)
		}, formation.ErrNameTaken},
		{"it shows one that is no kubelet's", func(t *testing.T, _ *site, m *member) { swap(t, m, pki.PathsIn(m.dir).KubeProxy) }, formation.ErrCertificate},
		{"it shows one of another site", func(t *testing.T, _ *site, m *member) {
			other := startSite(t)
			of := newMember(t, other.url, other.agent, t.TempDir())
			mustJoin(t, of)
			swap(t, m, pki.PathsIn(of.dir).KubeletClient)
		}, formation.ErrCertificate},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := startSite(t)
			m := newMember(t, s.url, s.agent, t.TempDir())
			mustJoin(t, m)
			row.do(t, s, m)
			later(s, m, 2*365*24*time.Hour)
			renewServer(t, s)
			if row.want == nil {
				again := newMember(t, "", pki.Token{}, m.dir)
				again.now.Store(m.now.Load())
				if c := mustJoin(t, again); c.APIServers[0] != s.url {
					t.Errorf("it has joined %+v", c)
				}
				if _, _, err := formation.FetchCluster(t.Context(), s.url, m.dir, s.clock.Now); err != nil {
					t.Errorf("afterwards: %v", err)
				}
				return
			}
			keys, err := pki.NewNodeKeys()
			if err != nil {
				t.Fatal(err)
			}
			if _, err := formation.Renew(t.Context(), s.url, m.dir, keys, nil, s.clock.Now); !errors.Is(err, row.want) {
				t.Errorf("it hears %v", err)
			}
			if _, _, err := formation.FetchCluster(t.Context(), s.url, m.dir, s.clock.Now); !errors.Is(err, formation.ErrCertificate) {
				t.Errorf("its certificate opens more than the renewal: %v", err)
			}
		})
	}
}

// swap has a node show another certificate.
func swap(t *testing.T, m *member, file string) {
	t.Helper()
	if err := os.WriteFile(pki.PathsIn(m.dir).KubeletClient, []byte(read(t, file)), 0o600); err != nil {
		t.Fatal(err)
	}
}
