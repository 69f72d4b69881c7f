package fetch

import (
	"reflect"
	"testing"
)

const helmIndex = `apiVersion: v1
entries:
  menu:
  - description: |
      till:
    urls: [menu.tgz]
    version: 9.0.0
  till:
  - description: |
      two

      paragraphs
    urls:
    - till-2.tgz
    version: 2.0.0
# a comment
  - version: 1.5.0
  - {urls: [till-1.tgz], version: 1.0}
  till-extra:
  - {urls: [extra.tgz], version: 8.0.0}
generated: "2026-01-01T00:00:00Z"
`

func TestIndexEntries(t *testing.T) {
	want := []indexEntry{{"2.0.0", []string{"till-2.tgz"}}, {"1.0", []string{"till-1.tgz"}}}
	for name, index := range map[string]string{
		"Helm's layout":          helmIndex,
		"damage in other charts": helmIndex + "]]",
		"JSON":                   `{"entries": {"till": [{"version": "2.0.0", "urls": ["till-2.tgz"]}, {"version": "1.0", "urls": ["till-1.tgz"]}]}}`,
		"anchors":                "entries:\n  a:\n  - &a {urls: [till-2.tgz], version: 2.0.0}\n  till:\n  - *a\n  - {urls: [till-1.tgz], version: 1.0}\n",
	} {
		if got, err := indexEntries([]byte(index), "till"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
	for _, index := range []string{"<html>", "entries: {}", ""} {
		if got, err := indexEntries([]byte(index), "till"); err == nil {
			t.Errorf("%q: got %v", index, got)
		}
	}
}

func FuzzIndex(f *testing.F) {
	f.Add([]byte(helmIndex), "till", "^1")
	f.Fuzz(func(t *testing.T, index []byte, name, want string) {
		entries, _ := indexEntries(index, name)
		for _, e := range entries {
			if got, err := pickVersion([]string{e.Version}, want); len(e.URLs) == 0 || (err == nil && got != e.Version) {
				t.Errorf("entry %v gave version %q", e, got)
			}
		}
	})
}
