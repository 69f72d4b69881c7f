package cli_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/kube/deploy"
)

// TestEveryYAMLFileHasTheSameReader gives each bad file to each place where a command reads YAML.
func TestEveryYAMLFileHasTheSameReader(t *testing.T) {
	aliases := func(first string, levels int) string {
		text := "x-0: &a0 " + first + "\n"
		for i := range levels {
			text += fmt.Sprintf("x-%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d,", i), 9))
		}
		return text
	}
	bad := map[string]string{
		"more than 500000 values":  aliases("a", 6),
		"more than 32 MiB of text": aliases(strings.Repeat("a", 8<<10), 4),
		"nested deeper than 100":   "x-a: " + strings.Repeat("[", 200) + strings.Repeat("]", 200),
		"indented with a tab":      "a:\n\tb: c\n",
		"no-break space":           "a: b\nc:\u00a0d\ne: f\n",
		"Latin-1":                  "a: K\xf6ln\n",
		"an unknown anchor":        "password: *hunter2\n",
	}
	type files = map[string]string
	chart := files{"a/app.yaml": "", "a/Chart.yaml": "{apiVersion: v2, name: a, version: 1.0.0}"}
	remote := files{"a/app.yaml": "chart: {repository: 'https://127.0.0.1:1', name: a, version: 1.0.0}"}
	for _, row := range []struct {
		command, file string
		beside        files
	}{
		{"fleet plan", "fleet.yaml", nil},
		{"fleet plan", "sites/s.yaml", nil},
		{"fleet plan", "a/app.yaml", nil},
		{"fleet plan", "a/manifest.yaml", files{"a/app.yaml": ""}},
		{"fleet plan", "a/kustomization.yaml", files{"a/app.yaml": ""}},
		{"fleet plan", "a/Chart.yaml", chart},
		{"fleet plan", "a/values.yaml", chart},
		{"fleet plan", "fleet.lock", remote},
		{"fleet lock", "hosts.yaml", remote},
		{"fleet app import .", "compose.yaml", nil},
		{"fleet app import .", "compose.override.yaml", files{"compose.yaml": "services: {a: {image: a}}"}},
		{"fleet app import .", "b/included.yaml", files{"compose.yaml": "include: [b/b.yaml]", "b/b.yaml": "include: [{path: $F}]", "b/.env": "F=included.yaml"}},
		{"fleet app import .", "base.yaml", files{"compose.yaml": "services: {a: {extends: {file: base.yaml, service: a}}}"}},
		{"fleet secret encrypt --kubeconfig missing secret.yaml", "secret.yaml", nil},
		{"fleet status --kubeconfig hub.yaml", "hub.yaml", nil},
		{"fleet kubeconfig --site s --kubeconfig hub.yaml", "hub.yaml", nil},
		{"fleet leave --yes --cluster-kubeconfig k3s.yaml s", "k3s.yaml", nil},
		{"gateway-api install --kubeconfig site.yaml", "site.yaml", nil},
		{"check-config --config config.yaml", "config.yaml", nil},
		{"check-config --config config.yaml", "config.yaml.d/a.yaml", files{"config.yaml": ""}},
		{"check-config --config config.yaml", "registries.yaml", files{"config.yaml": "private-registry: DIR/registries.yaml"}},
	} {
		t.Run(row.command+" "+row.file, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			t.Setenv("ATOLL_HOSTS_FILE", "hosts.yaml")
			t.Setenv("ATOLL_CACHE_DIR", t.TempDir())
			all := files{"fleet.yaml": "fleet: 1", "sites/s.yaml": "site: s"}
			maps.Copy(all, row.beside)
			for want, text := range bad {
				all[row.file] = text
				for name, text := range all {
					checktest.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
					checktest.NoError(t, os.WriteFile(name, []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600))
				}
				code, out, errs := call(t, strings.Fields(row.command)...)
				if out += errs; code == 0 || !strings.Contains(out, want) || !strings.Contains(out, row.file) || strings.Contains(out, "hunter2") {
					t.Errorf("exit code %d, want %q: %.400s", code, want, out)
				}
			}
		})
	}
	delete(bad, "Latin-1") // a node checks the encoding of YAML and JSON manifests alike, before parsing
	for want, text := range bad {
		if _, errs := deploy.Parse("a.yaml", []byte(text)); !strings.Contains(fmt.Sprint(errs), want) {
			t.Errorf("a node's manifest: want %q: %v", want, errs)
		}
	}
}
