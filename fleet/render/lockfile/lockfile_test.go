package lockfile_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/checktest"
)

// stored is format 1 as repositories hold it.
const stored = "# Written by `atoll fleet lock`. Commit this file; do not edit it.\n" + `lock: 1
charts:
  - repository: https://charts.example.com
    name: menu
    version: "1.2"
    resolved: 1.2.7
    url: https://charts.example.com/menu-1.2.7.tgz
    digest: sha256:1111111111111111111111111111111111111111111111111111111111111111
  - repository: oci://registry.example.com/team
    name: till
    version: ^2
    resolved: 2.1.0
    url: oci://registry.example.com/team/till
    digest: sha256:2222222222222222222222222222222222222222222222222222222222222222
git:
  - repository: https://git.example.com/team/bases
    ref: v1
    commit: abcdefabcdefabcdefabcdefabcdefabcdefabcd
    digest: sha256:3333333333333333333333333333333333333333333333333333333333333333
files:
  - url: https://example.com/install.yaml
    digest: sha256:4444444444444444444444444444444444444444444444444444444444444444
`

func TestFormatIsStable(t *testing.T) {
	lock, err := lockfile.Parse([]byte(stored))
	checktest.NoError(t, err)
	slices.Reverse(lock.Charts)
	if got, err := lock.Encode(); err != nil || string(got) != stored {
		t.Errorf("got %v\n%s", err, got)
	}
}

func TestParseRefuses(t *testing.T) {
	for _, row := range []struct{ from, to, want string }{
		{"lock: 1", "lock: 2\nimages: []", "newer atoll"},
		{"lock: 1", "", "has no line"},
		{"git:", "<<<<<<< HEAD\ngit:", "yaml"},
		{"resolved: 1.2.7", "resolve: 1.2.7", "not found"},
		{"sha256:44", "sha256:..", "not a SHA-256 digest"},
		{"commit: abc", "commit: ../", "not a commit"},
		{"files:\n", "files:\n  - {url: 'https://example.com/install.yaml', digest: 'sha256:" + strings.Repeat("5", 64) + "'}\n", "pinned twice"},
	} {
		if _, err := lockfile.Parse([]byte(strings.Replace(stored, row.from, row.to, 1))); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%q: got %v, want %q", row.to, err, row.want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(stored))
	f.Fuzz(func(t *testing.T, data []byte) {
		lock, err := lockfile.Parse(data)
		if err != nil {
			return
		}
		first, err := lock.Encode()
		checktest.NoError(t, err)
		if lock, err = lockfile.Parse(first); err != nil {
			t.Fatal(err)
		}
		if second, err := lock.Encode(); err != nil || !bytes.Equal(first, second) {
			t.Errorf("%v\n%s\nbecame\n%s", err, first, second)
		}
	})
}
