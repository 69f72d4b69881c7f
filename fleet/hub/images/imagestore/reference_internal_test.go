package imagestore

import (
	"io/fs"
	"strings"
	"testing"
)

// No name or reference gives a key outside its own repository.
func FuzzReference(f *testing.F) {
	for _, seed := range []string{"nginx", "hub.example/a/b:1", "hub.example/x.y_5000/a", "[::1]:5000/a@sha256:" + strings.Repeat("0", 64), "../a"} {
		f.Add(seed)
	}
	s := New(Config{Names: []string{"hub.example"}})
	f.Fuzz(func(t *testing.T, text string) {
		check := func(repo Repository, version string) {
			key, depth := repo.tagKey(version), 3
			if d, err := parseVersion(version); err != nil {
				return
			} else if d != "" {
				key, depth = repo.manifestKey(d), 4
			}
			if repo.IsUpstream() {
				depth++
			}
			if !fs.ValidPath(key) || strings.Count(key, "/") != depth {
				t.Fatalf("%q gives the key %q", text, key)
			}
		}
		if repo, version, err := s.locate(text); err == nil {
			check(repo, version)
		}
		name, version, _ := strings.Cut(text, " ")
		if repo, err := s.Repository(name); err == nil {
			check(repo, version)
		}
	})
}
