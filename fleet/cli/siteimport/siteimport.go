// Package siteimport turns the sites of a CSV file into a site file of a fleet repository, and their secrets into
// files of encrypted values.
//
// The site file is replaced whole by each import, so the package refuses to replace one that a person wrote. A cell has
// no type, and a variable gets the one that its app declares: 0421 stays text, and 4 becomes a number only if the app
// wants a number.
package siteimport

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/inventory"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
	"github.com/atollhq/atoll/pkg/config"
)

// DefaultFile is where an import goes unless the user names a file.
const DefaultFile = repo.SitesFolder + "/imported.yaml"

const marker = "# Written by `atoll fleet site import`. Edit the CSV file and import it again; changes here are overwritten."

// Result is the new site file, and the names of the sites that differ from the old one.
type Result struct {
	YAML      []byte   `json:"-"`
	Added     []string `json:"added,omitempty"`
	Changed   []string `json:"changed,omitempty"`
	Removed   []string `json:"removed,omitempty"`
	Unchanged int      `json:"unchanged"`
}

type document struct {
	Site      string            `yaml:"site"`
	Labels    map[string]string `yaml:"labels,omitempty"`
	TimeZone  string            `yaml:"timeZone,omitempty"`
	Variables variables         `yaml:"variables,omitempty"`
}

// variables holds strings, integers and booleans.
type variables map[string]any

// Build returns the new content of target, a path in the repository. The result counts only if there are no problems.
// Errors: repo.Findings if another file of the repository is broken.
func Build(files fs.FS, target string, sites []inventory.Site) (Result, []inventory.Problem, error) {
	old, err := readTarget(files, target)
	if err != nil {
		return Result{}, nil, err
	}
	fleet, findings := repo.Load(files)
	if findings = slices.DeleteFunc(findings, func(f repo.Finding) bool { return f.File == target && fleet != nil }); len(findings) > 0 {
		return Result{}, nil, findings
	}
	var result Result
	var problems []inventory.Problem
	out := bytes.NewBufferString(marker + "\n")
	known := variableNames(fleet)
	reported := map[string]bool{} // unknown variables: one problem per column, not per row
	for _, s := range slices.SortedFunc(slices.Values(sites), func(a, b inventory.Site) int { return strings.Compare(a.Name, b.Name) }) {
		if other := fleet.Site(s.Name); other != nil && other.File != target {
			problems = append(problems, inventory.Problem{
				Line: s.Line, Text: fmt.Sprintf("site %s is already declared in %s:%d", s.Name, other.File, other.Line), Try: "remove it there, or remove the row",
			})
		}
		doc := document{Site: s.Name, Labels: s.Labels, TimeZone: s.TimeZone, Variables: variables{}}
		for _, written := range slices.Sorted(maps.Keys(s.Variables)) {
			name, cell := spelling(known, written), s.Variables[written]
			declared := declarations(fleet, name)
			text, try := "", ""
			if _, twice := doc.Variables[name]; twice {
				text, try = "another column sets the same variable", "keep one of them"
			} else if len(declared) > 0 {
				doc.Variables[name], text, try = convert(cell.Text, declared)
			} else if !reported[name] {
				reported[name] = true
				text, try = "no app declares this variable", suggest(known, name)
			}
			if text != "" {
				problems = append(problems, inventory.Problem{Line: cell.Line, Column: cell.Column, Text: text, Try: try})
			}
		}
		text, err := marshal(doc)
		if err != nil {
			return Result{}, nil, err
		}
		out.WriteString("---\n" + text)
		result.count(s.Name, old[s.Name], text)
		delete(old, s.Name)
	}
	if out.Len() > repo.MaxFileBytes {
		return Result{}, nil, remedy.Wrap(fmt.Errorf("%s would be larger than %d MiB", target, repo.MaxFileBytes>>20), "split the CSV file, and import each part with its own --to")
	}
	result.YAML, result.Removed = out.Bytes(), slices.Sorted(maps.Keys(old))
	return result, problems, nil
}

func (r *Result) count(name, before, after string) {
	switch before {
	case "":
		r.Added = append(r.Added, name)
	case after:
		r.Unchanged++
	default:
		r.Changed = append(r.Changed, name)
	}
}

func marshal(doc document) (string, error) {
	var b strings.Builder
	encoder := yaml.NewEncoder(&b)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(doc), encoder.Close())
	return b.String(), err
}

// readTarget returns the documents of an earlier import by site.
func readTarget(files fs.FS, target string) (map[string]string, error) {
	if !fs.ValidPath(target) || !strings.HasPrefix(target, repo.SitesFolder+"/") || path.Ext(target) != ".yaml" || strings.Contains(target, "/.") {
		return nil, remedy.Wrap(fmt.Errorf("the hub would not read sites from %s", target), "name a file such as %s with --to", DefaultFile)
	}
	data, err := fs.ReadFile(files, target)
	if errors.Is(err, fs.ErrNotExist) {
		return map[string]string{}, nil
	}
	if err != nil {
		return nil, err
	}
	text := strings.ReplaceAll(string(data), "\r\n", "\n") // Git converts line endings on Windows
	if !strings.HasPrefix(text, marker) {
		return nil, remedy.Wrap(fmt.Errorf("%s exists, and was not written by an import", target), "name another file with --to")
	}
	if bad := yamlfile.Check(data); bad != nil {
		return nil, bad.Err(target)
	}
	docs := map[string]string{}
	for _, text := range strings.Split(text+"\n", "\n---\n")[1:] {
		var doc document
		if yaml.Unmarshal([]byte(text), &doc) == nil && doc.Site != "" {
			docs[doc.Site] = strings.TrimRight(text, "\n") + "\n"
		}
	}
	return docs, nil
}

// declarations returns how the apps declare a variable. The name may be APP.NAME.
func declarations(fleet *repo.Fleet, name string) []repo.Variable {
	var found []repo.Variable
	for _, app := range fleet.Apps {
		if v, ok := app.Variables[strings.TrimPrefix(name, app.Name+".")]; ok {
			found = append(found, v)
		}
	}
	return found
}

// variableNames returns every name by which a site can set a variable, sorted.
func variableNames(fleet *repo.Fleet) []string {
	var names []string
	for _, app := range fleet.Apps {
		for name := range app.Variables {
			names = append(names, name, app.Name+"."+name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// spelling returns the known name that differs from name only in case, spaces and underscores, if there is exactly one.
func spelling(known []string, name string) string {
	bare := strings.NewReplacer(" ", "", "_", "").Replace
	matches := slices.DeleteFunc(slices.Clone(known), func(k string) bool { return !strings.EqualFold(k, name) })
	if len(matches) == 0 {
		matches = slices.DeleteFunc(slices.Clone(known), func(k string) bool { return !strings.EqualFold(bare(k), bare(name)) })
	}
	if len(matches) == 1 {
		return matches[0]
	}
	return name
}

func suggest(known []string, name string) string {
	if near := config.Nearest(name, known); near != "" {
		return "did you mean " + near + "?"
	}
	return "declare it under variables in an app.yaml, or delete the column"
}

// convert returns a cell as its declared type, or its problem and the remedy. It guesses nothing: 1.234 is not a number,
// because the dot means different things in different countries.
func convert(cell string, declared []repo.Variable) (value any, text, try string) {
	switch declared[0].Type {
	case wire.TypeInt:
		n, err := strconv.ParseInt(strings.TrimSuffix(cell, ".0"), 10, 64) // as pandas writes a column with gaps
		if err != nil {
			return nil, "is not a whole number", "write digits only, without separators or decimals"
		}
		value = n
	case wire.TypeBool:
		switch strings.ToLower(cell) {
		case "true", "yes", "1":
			value = true
		case "false", "no", "0":
			value = false
		default:
			return nil, "is neither true nor false", "write true, false, yes, no, 1 or 0"
		}
	default:
		value = cell
	}
	for _, v := range declared {
		if v.Type != declared[0].Type {
			return nil, "apps declare this variable with different types", "use one column per app, such as variable:APP.NAME"
		}
		if text, try := v.Check(value); text != "" {
			return nil, text, try
		}
	}
	return value, "", ""
}
