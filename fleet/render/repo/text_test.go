package repo_test

import (
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/render/repo"
)

func TestTabsAreNotBlamedInJSON(t *testing.T) {
	_, findings := repo.ParseYAML("a.json", []byte("{\n\t// a comment\n\t\"a\": 1\n}\n"))
	if len(findings) != 1 || findings[0].Line == 0 || strings.Contains(findings[0].Text, "tab") {
		t.Errorf("got %v", findings)
	}
}
