package repo_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The references are generated from the code, so a command, flag, exit code, route or field that goes makes them stale.
// TestManualCommandsParse in pkg/cli reads the command lines of all other pages. This file checks the routes and the
// names in JSON that those pages mention.

const routeReference = "docs/reference/http-api.md"

var (
	quotedRoute = regexp.MustCompile("[` ](?:https://hub.example)?(/v1/[a-z][-a-z./]*[a-z])")
	listedRoute = regexp.MustCompile("`(?:[A-Z]+ )?(/v1/[^`]+)`")
	quotedName  = regexp.MustCompile("`([a-z][A-Za-z]*)`")
	nameInCode  = regexp.MustCompile(`json:"(\w+)|= +"(\w+)"`)
)

// unknownNames lists what the manual mentions and the product lacks. A name in JSON is a key, or the value of a constant.
func unknownNames(names []string, read func(name string) string) (problems []string) {
	routes, inCode := listedRoute.FindAllStringSubmatch(read(routeReference), -1), map[string]bool{}
	for _, name := range names {
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "tests/") {
			for _, m := range nameInCode.FindAllStringSubmatch(read(name), -1) {
				inCode[m[1]+m[2]] = true
			}
		}
	}
	served := func(path string) bool {
		return slices.ContainsFunc(routes, func(m []string) bool {
			return m[1] == path || (strings.HasSuffix(m[1], "/") && strings.HasPrefix(path, m[1]))
		})
	}
	for _, name := range names {
		if !strings.HasPrefix(name, "docs/") || strings.HasPrefix(name, "docs/reference/") || !strings.HasSuffix(name, ".md") {
			continue
		}
		for i, line := range strings.Split(read(name), "\n") {
			for _, m := range quotedRoute.FindAllStringSubmatch(line, -1) {
				if !served(m[1]) {
					problems = append(problems, fmt.Sprintf("%s:%d: the hub has no route %s", name, i+1, m[1]))
				}
			}
			_, aboutJSON, _ := strings.Cut(line, "-o json`")
			for _, m := range quotedName.FindAllStringSubmatch(aboutJSON, -1) {
				if !inCode[m[1]] {
					problems = append(problems, fmt.Sprintf("%s:%d: no JSON has %s", name, i+1, m[1]))
				}
			}
		}
	}
	return problems
}

func TestManualNamesExist(t *testing.T) {
	tr := listTree(t)
	for _, problem := range unknownNames(tr.names, tr.read) {
		t.Error(problem)
	}
	without := strings.NewReplacer(`json:"olderRuncPods`, `json:"other`, "`GET /v1/metrics/sites`", "")
	found := fmt.Sprint(unknownNames(tr.names, func(name string) string { return without.Replace(tr.read(name)) }))
	for _, want := range []string{"no JSON has olderRuncPods", "no route /v1/metrics/sites"} {
		if !strings.Contains(found, want) {
			t.Errorf("a removal goes unnoticed: want %q in %s", want, found)
		}
	}
}
