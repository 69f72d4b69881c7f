package main

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/atollhq/atoll/internal/checktest"
)

func TestRelink(t *testing.T) {
	pages := []string{index, "docs/site/b.md", "SECURITY.md"}
	for _, row := range []struct{ name, text, want string }{
		{"page", "[`b`](b.md#steps)", "[`b`](../site/b.md#steps)"},
		{"index", "[all](../README.md)", "[all](../index.md)"},
		{"page outside docs", "[s](../../SECURITY.md)", "[s](../SECURITY.md)"},
		{"source file", "[The design](../../pkg/DESIGN.md#x)", "The design (`pkg/DESIGN.md`)"},
		{"source file by its path", "[internal/run](../../internal/run/run.go)", "`internal/run/run.go`"},
		{"fragment and URL", "[a](#a) [b](https://example.com/b.md)", "[a](#a) [b](https://example.com/b.md)"},
		{"code", "`[a](b.md)`\n```\n[a](b.md)\n```", "`[a](b.md)`\n```\n[a](b.md)\n```"},
	} {
		if got, _ := relink("docs/site/a.md", row.text, pages); got != row.want {
			t.Errorf("%s: got %q, want %q", row.name, got, row.want)
		}
	}
}

func TestArrange(t *testing.T) {
	repository := fstest.MapFS{
		index:        {Data: []byte("See [b](b.md).\n## Part\n| [A](a.md) | `x`, [B](b.md), [again](a.md#x) |\n")},
		"docs/a.md":  {Data: []byte("![shot](a.png)")},
		"docs/b.md":  {Data: []byte(`<img src="b.png" width="9"> [shot](c.png)`)},
		"docs/b.png": {Data: []byte("pixels")},
		"docs/c.png": {Data: []byte("pixels")},
		"docs/a.png": {Data: []byte("pixels")},
	}
	files, err := arrange(repository)
	checktest.NoError(t, err)
	if got := string(files["SUMMARY.md"]); !strings.HasSuffix(got, "\n# Part\n\n- [A](a.md)\n  - [B](b.md)\n") {
		t.Errorf("the navigation is %q", got)
	}
	for _, image := range []string{"a.png", "b.png", "c.png"} {
		if got := string(files[image]); got != "pixels" {
			t.Errorf("%s is %q", image, got)
		}
	}
	delete(repository, "docs/b.md")
	if _, err := arrange(repository); err == nil || !strings.Contains(err.Error(), "docs/b.md") {
		t.Errorf("a missing page gives %v", err)
	}
}

func TestEveryPageIsInTheBook(t *testing.T) {
	repository := os.DirFS("../..")
	files, err := arrange(repository)
	checktest.NoError(t, err)
	err = fs.WalkDir(repository, "docs", func(name string, _ fs.DirEntry, err error) error {
		// Apart from the index, a page with an upper-case name only forwards a link from a released binary.
		if path.Ext(name) == ".md" && name == strings.ToLower(name) && files[bookPath(name)] == nil {
			t.Errorf("%s is in no table of %s", name, index)
		}
		return err
	})
	checktest.NoError(t, err)
}
