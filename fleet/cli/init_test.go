package cli_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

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
	write("apps/settings/settings.yaml", read("apps/settings/settings.yaml")+"  trade:\n    servers: 1\n") // as the tutorial appends
	expect(0, "settings", "plan", dir)
	write("apps/settings/settings.yaml", "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll, annotations: {fleet.atoll.dev/backups: declined}}\nspec: {}\n")
	expect(0, "settings", "plan", dir)

	edited, schema := read("fleet.yaml"), read(".atoll/app.schema.json")
	write(".atoll/app.schema.json", "{}")
	expect(1, "fleet.yaml already exists", "init", dir)
	expect(0, "app.schema.json", "init", dir, "--schemas")
	if read("fleet.yaml") != edited || read(".atoll/app.schema.json") != schema {
		t.Error("--schemas must refresh the schemas and nothing else")
	}
}

func TestInitTurnsBackupsOn(t *testing.T) {
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	settings := func(flags ...string) string {
		t.Helper()
		dir := t.TempDir()
		if code, _, errs := call(t, append([]string{"fleet", "init", dir}, flags...)...); code != 0 {
			t.Fatal(errs)
		}
		return string(checktest.Must(os.ReadFile(filepath.Join(dir, "apps", "settings", "settings.yaml"))))
	}
	other := checktest.Must(age.GenerateX25519Identity())
	if text := settings("--backup-recipient", other.Recipient().String()); !strings.Contains(text, other.Recipient().String()) {
		t.Errorf("the given key is not in\n%s", text)
	}
	if code, _, errs := call(t, "fleet", "init", t.TempDir(), "--backup-recipient", other.String()); code != 2 || strings.Contains(errs, other.String()) {
		t.Errorf("a secret key as the recipient: exit code %d, %s", code, errs)
	}
	if made := checktest.Must(os.ReadDir(config)); len(made) > 0 {
		t.Errorf("with a given key, init has made %v", made)
	}
	first, path := settings(), filepath.Join(config, "atoll", "owner.txt")
	keys := checktest.Must(age.ParseIdentities(bytes.NewReader(checktest.Must(os.ReadFile(path)))))
	if !strings.Contains(first, fmt.Sprint(keys[0].(*age.X25519Identity).Recipient())) || settings() != first {
		t.Errorf("the owner's key does not open the backups of both fleets:\n%s", first)
	}
	if mode := checktest.Must(os.Stat(path)).Mode(); mode != 0o600 {
		t.Errorf("the key has the mode %s", mode)
	}
}
