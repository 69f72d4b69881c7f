package cli_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestImportCommand(t *testing.T) {
	application := func(name, source string) []byte {
		return []byte("{apiVersion: argoproj.io/v1alpha1, kind: Application, metadata: {name: " + name + "}, spec: {destination: {name: in-cluster}, source: {" + source + "}}}")
	}
	const own, menu = "repoURL: 'https://git.example.com/shops', ", "{apiVersion: v1, kind: ConfigMap, metadata: {name: menu}}"
	t.Chdir(t.TempDir())
	checktest.NoError(t, os.CopyFS(".", fstest.MapFS{
		"old/.git/config":   {Data: []byte("[remote \"origin\"]\n\turl = git@git.example.com:shops.git\n")},
		"old/good/app.yaml": {Data: application("menu", own+"path: menu")},
		"old/link/app.yaml": {Data: application("link", own+"path: linked")},
		// The old repository has a directory of this name too.
		"old/other/app.yaml": {Data: application("other", "repoURL: 'https://git.example.com/other', path: menu")},
		"old/menu/m.yaml":    {Data: []byte(menu)},
		"old/linked/m.yaml":  {Data: []byte("../../private/m.yaml"), Mode: fs.ModeSymlink},
		"private/m.yaml":     {Data: []byte(strings.Replace(menu, "menu", "private", 1))},
		"other/menu/m.yaml":  {Data: []byte(strings.Replace(menu, "menu", "other", 1))},
		"clusters.yaml":      {Data: []byte("{apiVersion: fleet.cattle.io/v1alpha1, kind: Cluster, metadata: {name: rome, labels: {env: prod}}}")},
	}))
	for _, row := range []struct {
		line string
		code int
		want string
	}{
		{"import --path oslo=good --clusters clusters.yaml old", 0, "Wrote old-atoll with 2 sites. Apps that need no edit: 1 of 1."},
		{"render --local --site oslo menu old-atoll", 0, "name: menu"},
		{"import --path good old", 2, "old-atoll already exists"},
		{"import --to old/new old", 2, "inside the old repository"},
		{"import --to a --path link old", 3, "linked/m.yaml: path escapes"},
		{"import --to b --path other --fetch=false old", 3, "--source URL=DIR"},
		{"plan b", 3, "fleet.yaml:6: todo[0]: other/app.yaml:1"},
		{"import --to c --path other --source https://git.example.com/other=other -o json old", 0, `"from": "other/app.yaml:1"`},
		{"render --local --site main other c", 0, "name: other"},
		{"import --to d private", 1, "no app of Flux"},
		{"import --to d --path missing old", 1, "no directory missing"},
		{"import --to d --clusters private/m.yaml old", 1, "lists no cluster"},
		{"import --to d --path good -o xml old", 2, "xml"},
	} {
		code, out, errs := call(t, strings.Fields("fleet "+row.line)...)
		if code != row.code || !strings.Contains(out+errs, row.want) {
			t.Errorf("%s: exit code %d, want %d and %q\n%s%s", row.line, code, row.code, row.want, out, errs)
		}
	}
	if left := checktest.Must(filepath.Glob("[.d]*")); len(left) > 0 {
		t.Errorf("failed imports have left %v", left)
	}
}
