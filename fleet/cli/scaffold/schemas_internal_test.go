package scaffold

import (
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"helm.sh/helm/v4/pkg/chart/common/util"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/checktest"
)

// place is a position in a file: the loader's name for it, and a function that builds a document with a value there.
type place struct {
	file, key string
	document  func(value any) any
}

func (p place) child(key string) place {
	return place{p.file, strings.TrimPrefix(p.key+"."+key, "."), func(v any) any { return p.document(map[string]any{key: v}) }}
}

func (p place) item() place {
	return place{p.file, p.key + "[0]", func(v any) any { return p.document([]any{v}) }}
}

// findings loads a repository with value at p, and returns the loader's findings about key.
func (p place) findings(t *testing.T, value any, key string) repo.Findings {
	t.Helper()
	data, err := json.Marshal(p.document(value))
	checktest.NoError(t, err)
	files := fstest.MapFS{repo.FleetFile: {Data: []byte("fleet: 1\n")}}
	files[p.file] = &fstest.MapFile{Data: data}
	_, all := repo.Load(files)
	return slices.DeleteFunc(all, func(f repo.Finding) bool { return f.File != p.file || f.Key != key })
}

// The loader answers an unknown key with the list of the known ones, so a key that it gains fails this test.
func TestSchemasMatchTheLoader(t *testing.T) {
	const unknown = "qqqqqqqqqqqq"
	var walk func(p place, s schema)
	walk = func(p place, s schema) {
		if s.Properties != nil {
			found := p.child(unknown).findings(t, 1, p.child(unknown).key)
			if len(found) != 1 {
				t.Fatalf("%s: %s: findings about an unknown key: %v", p.file, p.key, found)
			}
			known := strings.Split(strings.TrimPrefix(found[0].Try, "use one of "), ", ")
			slices.Sort(known)
			if keys := slices.Sorted(maps.Keys(s.Properties)); !slices.Equal(keys, known) {
				t.Errorf("%s: %s:\nthe schema has %v\nthe loader has %v", p.file, p.key, keys, known)
			}
		}
		for _, value := range s.Enum {
			if found := p.findings(t, value, p.key); len(found) > 0 {
				t.Errorf("the loader refuses %v: %v", value, found)
			}
		}
		if s.Minimum != nil {
			for value, valid := range map[int64]bool{*s.Minimum - 1: false, *s.Minimum: true, *s.Maximum: true, *s.Maximum + 1: false} {
				if found := p.findings(t, value, p.key); (len(found) == 0) != valid {
					t.Errorf("%s: %s: %d is valid in the schema: %t; the loader finds: %v", p.file, p.key, value, valid, found)
				}
			}
		}
		for key, child := range s.Properties {
			walk(p.child(key), child)
		}
		if s.Items != nil {
			walk(p.item(), *s.Items)
		}
		if value, ok := s.Additional.(schema); ok {
			walk(p.child("x"), value)
		}
	}
	for kind, file := range map[string]string{"fleet": "fleet.yaml", "app": "apps/a/app.yaml", "site": "sites/a.yaml", "encrypted": "sites/a.enc.yaml"} {
		walk(place{file: file, document: func(v any) any { return v }}, schemas()[kind])
	}
}

// validate checks every document of a file with the JSON Schema validator that Helm uses.
func validate(t *testing.T, kind string, data []byte) error {
	t.Helper()
	files, err := schemaFiles("")
	checktest.NoError(t, err)
	docs, findings := repo.ParseYAML(kind, data)
	if len(findings) > 0 {
		t.Fatal(findings)
	}
	for _, d := range docs {
		value, err := repo.Data(d.Root)
		checktest.NoError(t, err)
		if err := util.ValidateAgainstSingleSchema(value.(map[string]any), files[SchemaDir+"/"+kind+".schema.json"]); err != nil {
			return err
		}
	}
	return nil
}

func TestSchemasAcceptTheExamples(t *testing.T) {
	for _, dir := range []string{"../../../manifests/examples/fleet", "starter"} {
		files := os.DirFS(dir)
		for kind, pattern := range map[string]string{"fleet": "fleet.yaml", "app": "apps/*/app.yaml", "site": "sites/*.yaml"} {
			names, err := fs.Glob(files, pattern)
			if err != nil || len(names) == 0 {
				t.Fatalf("%s has no %s: %v", dir, pattern, err)
			}
			for _, name := range names {
				data, err := fs.ReadFile(files, name)
				if err == nil {
					err = validate(t, kind, data)
				}
				if err != nil {
					t.Errorf("%s: %v", path.Join(dir, name), err)
				}
			}
		}
	}
}

func TestSchemasRefuseMistakes(t *testing.T) {
	for _, row := range []struct{ kind, text, want string }{
		{"fleet", "namespace: shop", "fleet"},
		{"fleet", "fleet: 1\nkubernetes: 1.30", "kubernetes"},
		{"app", "dependOn: [base]", "dependOn"},
		{"app", "engine: jsonnet", "engine"},
		{"app", "strategy: {waves: [{bake: 2 hours}]}", "bake"},
		{"site", "site: Store_1", "site"},
	} {
		if err := validate(t, row.kind, []byte(row.text)); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%q: got %v, want an error about %s", row.text, err, row.want)
		}
	}
}
