package main

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

const module = "github.com/atollhq/atoll"

// listed has the fields of `go list -json` that are used here.
type listed struct {
	ImportPath, Name, Dir     string
	Imports, TestImports      []string
	TestGoFiles, XTestGoFiles []string
	XTestEmbedPatterns        []string
	Deps                      []string
}

func (p *listed) relative() string { return strings.TrimPrefix(p.ImportPath, module+"/") }

// packages holds the named packages, their test binaries ("PATH.test") and all that those import.
type packages map[string]*listed

func list(patterns []string) (packages, error) {
	const fields = "-json=ImportPath,Name,Dir,Imports,TestImports,TestGoFiles,XTestGoFiles,XTestEmbedPatterns,Deps"
	out, err := goCommand(append([]string{"list", "-test", "-deps", fields}, patterns...)...)
	if err != nil {
		return nil, err
	}
	all := packages{}
	for decoder := json.NewDecoder(out); decoder.More(); {
		p := &listed{}
		if err := decoder.Decode(p); err != nil {
			return nil, err
		}
		all[p.ImportPath] = p
	}
	return all, nil
}

// sizeOfTest counts the packages in p's own test binary. It is 0 if there is none.
func (all packages) sizeOfTest(p *listed) int {
	if test := all[p.ImportPath+".test"]; test != nil {
		return len(test.Deps)
	}
	return 0
}

// choose returns the packages to link together. The largest come first, so that a cycle leaves out the cheaper link.
func choose(all packages, least int) []*listed {
	candidates := slices.SortedFunc(maps.Values(all), func(a, b *listed) int {
		return cmp.Or(all.sizeOfTest(b)-all.sizeOfTest(a), cmp.Compare(a.ImportPath, b.ImportPath))
	})
	imports := map[string][]string{}
	for path, p := range all {
		imports[path] = p.Imports
	}
	var chosen []*listed
	for _, p := range candidates {
		// External tests move to another directory, where they would not find what they embed.
		if all.sizeOfTest(p) < max(least, 1) || p.Name == "main" || len(p.XTestEmbedPatterns) > 0 ||
			reaches(imports, p.TestImports, p.ImportPath, map[string]bool{}) {
			continue
		}
		imports[p.ImportPath] = slices.Concat(p.Imports, p.TestImports)
		chosen = append(chosen, p)
	}
	return chosen
}

func reaches(imports map[string][]string, from []string, to string, seen map[string]bool) bool {
	return slices.ContainsFunc(from, func(path string) bool {
		if seen[path] || !strings.HasPrefix(path, module) {
			return false
		}
		seen[path] = true
		return path == to || reaches(imports, imports[path], to, seen)
	})
}
