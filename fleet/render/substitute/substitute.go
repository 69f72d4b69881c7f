// Package substitute decides which ${...} in an object are an app's variables.
//
// Shell scripts, dashboards and collector settings use the same syntax as atoll's variables. Protect escapes whatever is
// not a variable, so that wire.Fill, on sites of every version, gives that text back as it was written.
package substitute

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Rules say what is a variable in one app.
type Rules struct {
	Mode wire.Substitution
	// Declared names are variables wherever they stand.
	Declared []string
	// Requested are the Builtin names that the user's own text uses. They are variables in foreign text too.
	Requested []string
	// Unavailable are the Builtin names that have no value.
	Unavailable []string
	// Verbatim are secrets. A string that holds one with ${ in it stays as it is.
	Verbatim []string
}

// Builtin returns the names that are variables without a declaration, except in foreign text and in an object whose script
// assigns them.
func Builtin() []string { return []string{"site", "timezone"} }

// Reference is one ${ in a string.
type Reference struct {
	Path    []string // keys, and indexes of lists as decimal numbers
	Name    string   // what follows, up to the closing brace
	Closed  bool
	Escaped bool // written as $${
}

// maxName bounds the search for a closing brace; names of variables are shorter.
const maxName = 80

// References lists every ${ in the strings of a tree, in the order of the keys.
func References(tree any) []Reference {
	var all []Reference
	rewrite(tree, nil, func(path []string, s string) string {
		scan(s, func(_ int, r Reference) {
			r.Path = slices.Clone(path)
			all = append(all, r)
		})
		return s
	})
	return all
}

// Protect changes an object in place. It reports whether the object is foreign text: text with a ${...} of its own, in
// which $${ is an escape only before a variable's name.
func (r Rules) Protect(object wire.Manifest) (foreign bool) {
	if wire.Untouched(object) {
		return false
	}
	var texts []string
	rewrite(object, nil, func(_ []string, s string) string {
		if strings.Contains(s, "${") && !r.verbatim(s) {
			texts = append(texts, s)
		}
		return s
	})
	variables, foreign := r.variablesIn(texts)
	rewrite(object, nil, func(_ []string, s string) string {
		if r.Mode == wire.SubstituteOff || r.verbatim(s) {
			return strings.ReplaceAll(s, "${", "$${")
		}
		return escape(s, variables, foreign)
	})
	return foreign
}

func (r Rules) verbatim(s string) bool {
	return slices.ContainsFunc(r.Verbatim, func(secret string) bool {
		return strings.Contains(secret, "${") && strings.Contains(s, secret)
	})
}

// variablesIn returns the names that are variables in an object with these strings.
func (r Rules) variablesIn(texts []string) (variables []string, foreign bool) {
	builtin := slices.DeleteFunc(Builtin(), func(name string) bool { return slices.Contains(r.Unavailable, name) || assigned(name, texts) })
	foreign = r.Mode != wire.SubstituteAuto
	for _, s := range texts {
		scan(s, func(_ int, ref Reference) {
			known := ref.Closed && (slices.Contains(r.Declared, ref.Name) || slices.Contains(builtin, ref.Name))
			foreign = foreign || (!ref.Escaped && !known)
		})
	}
	if foreign {
		builtin = slices.DeleteFunc(builtin, func(name string) bool { return !slices.Contains(r.Requested, name) })
	}
	return slices.Concat(r.Declared, builtin), foreign
}

// assigned reports whether a script makes a name its own loop or input variable. `site=${site}` does not count, and nor
// does any other name=value, which settings files write too.
func assigned(name string, texts []string) bool {
	if !slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(s, "${"+name+"}") }) {
		return false
	}
	quoted := regexp.QuoteMeta(name)
	form := regexp.MustCompile(`\bfor ` + quoted + ` in\b|\bread (-r )?` + quoted + `\s*[;\n]|\b` + quoted + `="?\$[(0-9]`)
	return slices.ContainsFunc(texts, form.MatchString)
}

func escape(s string, variables []string, foreign bool) string {
	var out strings.Builder
	done := 0
	scan(s, func(at int, r Reference) {
		if (r.Closed && slices.Contains(variables, r.Name)) || (r.Escaped && !foreign) {
			return
		}
		out.WriteString(s[done:at] + "$")
		done = at
	})
	if out.Len() == 0 {
		return s
	}
	return out.String() + s[done:]
}

// scan calls visit with the offset of each ${.
func scan(s string, visit func(at int, r Reference)) {
	for at := 0; ; at += 2 {
		next := strings.Index(s[at:], "${")
		if next < 0 {
			return
		}
		at += next
		name, _, closed := strings.Cut(s[at+2:min(len(s), at+2+maxName)], "}")
		visit(at, Reference{Name: name, Closed: closed, Escaped: at > 0 && s[at-1] == '$'})
	}
}

// rewrite replaces the strings of a tree that hold a ${. Keys are never variables.
func rewrite(node any, path []string, change func(path []string, s string) string) any {
	switch x := node.(type) {
	case wire.Manifest:
		for _, key := range slices.Sorted(maps.Keys(x)) {
			x[key] = rewrite(x[key], append(path, key), change)
		}
	case []any:
		for i := range x {
			x[i] = rewrite(x[i], append(path, strconv.Itoa(i)), change)
		}
	case string:
		if strings.Contains(x, "${") {
			return change(path, x)
		}
	}
	return node
}

// Requested returns the builtin names that a chart's values and patches use.
func Requested(c *wire.Chart) []string {
	var own strings.Builder
	for _, values := range c.Values {
		own.Write(values)
	}
	for _, p := range c.Patches {
		own.WriteString(p.Patch)
	}
	return slices.DeleteFunc(Builtin(), func(name string) bool {
		return !strings.Contains(own.String(), "${"+name+"}")
	})
}
