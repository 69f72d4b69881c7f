package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/internal/checktest"
)

func TestInit(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "fleet")
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got, out, errs := call(t, append([]string{"fleet"}, args...)...)
		if got != code || !strings.Contains(out+errs, want) {
			t.Fatalf("%v: exit code %d, want %d and %q\n%s%s", args, got, code, want, out, errs)
		}
	}
	read := func(name string) string {
		t.Helper()
		data, err := os.ReadFile(filepath.Join(dir, name))
		checktest.NoError(t, err)
		return string(data)
	}
	write := func(name, text string) {
		t.Helper()
		checktest.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	expect(1, "has no fleet.yaml", "init", "--schemas", dir)
	expect(2, "more than one", "init", dir, dir)
	expect(0, filepath.Join(dir, "fleet.yaml"), "init", dir)
	expect(0, "", "plan", dir)
	if text := read("fleet.yaml"); !strings.Contains(text, "\nkubernetes: \""+skew.Own().String()+`"`) {
		t.Errorf("fleet.yaml does not name this binary's Kubernetes:\n%s", text)
	}

	modeline := regexp.MustCompile(`^# yaml-language-server: \$schema=(\S+)\n`)
	for name, key := range map[string]string{"fleet.yaml": "groups", "apps/hello/app.yaml": "dependsOn", "sites/sites.yaml": "timeZone"} {
		m := modeline.FindStringSubmatch(read(name))
		if m == nil || !strings.Contains(read(filepath.Join(filepath.Dir(name), m[1])), `"`+key+`"`) {
			t.Errorf("the modeline of %s does not lead to its schema: %q", name, m)
		}
	}

	// The commented examples work once they are uncommented.
	example := regexp.MustCompile(`(?m)^# ( |strategy:|site:|labels:|timeZone:|variables:)`)
	for _, name := range []string{"fleet.yaml", "sites/sites.yaml"} {
		write(name, example.ReplaceAllString(read(name), "$1"))
	}
	expect(0, "hello", "plan", dir)

	edited, schema := read("fleet.yaml"), read(".atoll/app.schema.json")
	write(".atoll/app.schema.json", "{}")
	expect(1, "fleet.yaml already exists", "init", dir)
	expect(0, "app.schema.json", "init", dir, "--schemas")
	if read("fleet.yaml") != edited || read(".atoll/app.schema.json") != schema {
		t.Error("--schemas must refresh the schemas and nothing else")
	}
}
