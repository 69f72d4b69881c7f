package reference_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/goldentest"
)

const root = "../.."

var update = goldentest.Update

func TestReferenceIsCurrent(t *testing.T) {
	for name, generate := range map[string]func(*testing.T) string{
		"kinds.md": kindsPage, "metrics.md": metricsPage, "installer.md": installerPage, "operations.md": operationsPage,
		"node-files.md": filesPage, "import.md": importPage,
	} {
		t.Run(name, func(t *testing.T) {
			page, file := generate(t), "docs/reference/"+name
			if *update {
				must(t, os.WriteFile(filepath.Join(root, file), []byte(page), 0o644))
			}
			if read(t, file) != page {
				t.Errorf("%s is stale: run scripts/reference", file)
			}
		})
	}
}

var must = checktest.NoError

func read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(root, name))
	must(t, err)
	return string(data)
}

// glob returns the matching files, relative to the repository's root.
func glob(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := fs.Glob(os.DirFS(root), pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	return names
}

// row renders one row of a Markdown table.
func row(cells ...string) string {
	for i, c := range cells {
		cells[i] = strings.ReplaceAll(strings.Join(strings.Fields(c), " "), "|", `\|`)
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

// codes renders a list of literals, and nothing for an empty list.
func codes(list ...string) string {
	if len(list) == 0 {
		return ""
	}
	return "`" + strings.Join(list, "`, `") + "`"
}
