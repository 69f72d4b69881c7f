package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/remedy"
)

// Somebody edits registries.yaml, and weeks later the power fails. The pods of the shop, whose images are on the disk, start all the same.
func TestAMistakeInRegistriesLeavesNoPodOff(t *testing.T) {
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	cfg.PrivateRegistry = filepath.Join(cfg.DataDir, "registries.yaml")
	n := New(cfg, time.Time{}, slog.New(slog.DiscardHandler))
	for _, row := range []struct{ text, trouble string }{
		{"mirrors: {docker.io: {endpoint: [mirror.example]}}", ""},
		{"mirrors: {docker.io: {endpiont: [mirror.example]}}", "registries.yaml:1: "},
	} {
		if err := os.WriteFile(cfg.PrivateRegistry, []byte(row.text), 0o600); err != nil {
			t.Fatal(err)
		}
		n.useRegistries()
		var trouble string
		for _, err := range n.registriesTrouble() {
			trouble += err.Error()
			if remedy.Of(err) == "" {
				t.Errorf("no remedy for %v", err)
			}
		}
		if (trouble == "") != (row.trouble == "") || !strings.Contains(trouble, row.trouble) {
			t.Errorf("%s: the status tells %q, want %q", row.text, trouble, row.trouble)
		}
		if hosts, err := os.ReadFile(filepath.Join(n.paths.Registries, "docker.io", "hosts.toml")); err != nil || !strings.Contains(string(hosts), "mirror.example") {
			t.Errorf("%s: containerd is told %q, %v", row.text, hosts, err)
		}
	}
}
