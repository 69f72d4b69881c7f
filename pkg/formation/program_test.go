package formation_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Nodes of the site, and nobody else, get a program that a server has.
func TestProgramForNodesOfTheSite(t *testing.T) {
	s, other := startSite(t), startSite(t)
	file := filepath.Join(t.TempDir(), "atoll")
	if err := os.WriteFile(file, []byte(strings.Repeat("program", 100_000)), 0o755); err != nil {
		t.Fatal(err)
	}
	s.program.Store(&file)
	other.program.Store(&file)
	m := newMember(t, s.url, s.agent, t.TempDir())
	mustJoin(t, m)
	var got string
	sum := "known"
	fetch := func() error {
		got = ""
		return m.FetchProgram(t.Context(), sum, func(_ context.Context, from io.Reader) error {
			data, err := io.ReadAll(from)
			got = string(data)
			return err
		})
	}
	if err := fetch(); err != nil || len(got) != 700_000 {
		t.Fatalf("a node of the site: %d bytes, %v", len(got), err)
	}
	sum = "unknown"
	if err := fetch(); err == nil || got != "" {
		t.Errorf("a program that the server does not have: %d bytes, %v", len(got), err)
	}
	sum = "known"
	m.Server = strings.Replace(s.url, "127.0.0.1", "localhost", 1) // as if it were a second one
	taken, bad := 0, errors.New("that is no program")
	if err := m.FetchProgram(t.Context(), sum, func(_ context.Context, from io.Reader) error {
		taken++
		_, _ = io.Copy(io.Discard, from)
		return bad
	}); !errors.Is(err, bad) || taken != 1 {
		t.Errorf("one that is of no use here is fetched %d times: %v", taken, err)
	}
	p := pki.PathsIn(m.dir)
	own := read(t, p.KubeletClient)
	if err := os.WriteFile(p.KubeletClient, []byte(read(t, p.KubeProxy)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := fetch(); !errors.Is(err, formation.ErrCertificate) || got != "" {
		t.Errorf("with another certificate: %d bytes, %v", len(got), err)
	}
	if err := os.WriteFile(p.KubeletClient, []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	gone := filepath.Join(t.TempDir(), "none")
	s.program.Store(&gone)
	if err := fetch(); err == nil || got != "" {
		t.Errorf("without a program: %d bytes, %v", len(got), err)
	}
	m.Server = other.url
	if err := fetch(); !errors.Is(err, formation.ErrOtherSite) {
		t.Errorf("at another site: %v", err)
	}
}
