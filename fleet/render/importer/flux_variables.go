package importer

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/fluxcd/pkg/envsubst"
	kyaml "sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// reference is one ${name}, ${name:=default} or ${name:-default}.
type reference struct {
	text, name, fallback string
	hasFallback          bool
}

var referenceForm = regexp.MustCompile(`(\$*)\$\{([A-Za-z_]\w*)(:?[-=][^${}]*)?\}`)

// references leaves out those that $$ escapes.
func references(text string) (all []reference) {
	for _, m := range referenceForm.FindAllStringSubmatch(text, -1) {
		if len(m[1])%2 == 0 {
			fallback := strings.TrimPrefix(m[3], ":")
			all = append(all, reference{m[0][len(m[1]):], m[2], fallback[min(1, len(fallback)):], m[3] != ""})
		}
	}
	return all
}

// substitution is the postBuild of a Kustomization. A nil one changes nothing.
type substitution struct {
	values map[string]siteValue
	// secret has the names that a Secret of the repository holds, and absent the sources that the repository lacks.
	secret  map[string]Tree
	absent  []Tree
	unknown []string // the names in the unit's own objects that have no value here
	// defaults are the references with a default in the unit's objects. The declaration takes the default over.
	defaults []reference
}

func (w *walk) newSubstitution(postBuild Tree, namespace string) *substitution {
	s := &substitution{values: map[string]siteValue{}, secret: map[string]Tree{}}
	set := func(from Tree, values Tree, ofSite bool) {
		for name, value := range values {
			delete(s.secret, name)
			s.values[name] = siteValue{strings.ReplaceAll(textOf(value), "\n", ""), ofSite}
			if from["kind"] == "Secret" || withheldValue.MatchString(textOf(value)) {
				delete(s.values, name)
				s.secret[name] = Tree{"kind": "Secret", "name": from["name"]}
			}
		}
	}
	for _, from := range mappings(get[[]any](postBuild, "substituteFrom")) {
		object := w.lookUp(get[string](from, "kind"), namespace, nameOfRef(from))
		w.used[nameOfRef(from)] = true
		if object == nil {
			s.absent = append(s.absent, from)
		}
		set(from, merge(get[Tree](object, "data"), get[Tree](object, "stringData")), true)
	}
	set(Tree{"name": "postBuild.substitute"}, get[Tree](postBuild, "substitute"), false)
	if len(s.values)+len(s.secret)+len(s.absent) == 0 { // Flux then leaves every ${...} as it is
		return nil
	}
	return s
}

func skipsSubstitution(object Tree) bool {
	const mark = "kustomize.toolkit.fluxcd.io/substitute"
	return labelOf(object, mark) == "disabled" || get[Tree](object, "metadata.annotations")[mark] == "disabled"
}

// isUnknown reports whether only the running cluster has the value of a variable.
func (s *substitution) isUnknown(r reference) bool {
	_, known := s.values[r.name]
	return s.secret[r.name] != nil || (!known && len(s.absent) > 0 && !r.hasFallback)
}

// apply substitutes as Flux does, in the YAML text of an object. Unknown variables stay as they are written.
func (s *substitution) apply(u *unit, o Object) Tree {
	if s == nil || skipsSubstitution(o.Data) {
		return o.Data
	}
	text, err := kyaml.Marshal(o.Data)
	if err != nil || !strings.Contains(string(text), "$") {
		return o.Data
	}
	all := references(string(text))
	filled, err := envsubst.Eval(string(text), func(name string) (string, bool) {
		if slices.ContainsFunc(all, func(r reference) bool { return r.name == name && s.isUnknown(r) }) {
			return "${" + name + "}", true
		}
		return s.values[name].text, true
	})
	objects := objectsIn([]byte(filled))
	if err != nil || len(objects) != 1 {
		u.todo(Correct, "Flux cannot fill in the variables of %s %s in %s", o.Data["kind"], nameOf(o.Data), o.File)
		return o.Data
	}
	return objects[0]
}

// declare gives the unit the variables that one of its own objects uses.
func (s *substitution) declare(u *unit, o Object, written Tree) {
	if s == nil || skipsSubstitution(o.Data) {
		return
	}
	for _, r := range references(toYAML(written)) {
		value, known := s.values[r.name]
		switch {
		case s.isUnknown(r):
			s.unknown = append(s.unknown, r.name)
			continue
		case r.hasFallback && value.text == "":
			value.text = r.fallback
			if len(s.absent) > 0 {
				u.note("${%s} has its default, although %s may set it", r.name, describeRefs(s.absent))
			}
		case !known:
			u.note("${%s} is empty, because nothing sets it", r.name)
		}
		if r.hasFallback {
			s.defaults = appendNew(s.defaults, r)
		}
		if isVariableName(r.name) {
			u.values[r.name] = value
		}
	}
}

func isVariableName(name string) bool {
	return wire.ValidVariable(name) && name != repo.VariableSite && name != repo.VariableTimeZone
}

func (s *substitution) report(u *unit) {
	if s != nil {
		s.reportNames(u, s.unknown)
	}
}

// reportIn reports the unknown variables in an object that has become a unit of its own.
func (s *substitution) reportIn(u *unit, object Tree) {
	if s == nil || skipsSubstitution(object) {
		return
	}
	var names []string
	for _, r := range references(toYAML(object)) {
		if s.isUnknown(r) {
			names = append(names, r.name)
		}
	}
	s.reportNames(u, names)
}

func (s *substitution) reportNames(u *unit, names []string) {
	var from []Tree
	for _, name := range names {
		if ref := s.secret[name]; ref != nil {
			from = append(from, ref)
		} else {
			from = append(from, s.absent...)
		}
	}
	if len(names) > 0 {
		u.reportUnknown(names, from)
	}
}

func (a *advice) reportUnknown(names []string, from []Tree) {
	try := Variables
	if slices.ContainsFunc(from, func(ref Tree) bool { return ref["kind"] == "Secret" }) {
		try = SecretVariables
	}
	var listed []string
	for _, name := range names {
		listed = appendNew(listed, "${"+name+"}")
	}
	if len(listed) == 0 {
		listed = []string{"the variables"}
	}
	a.todo(try, "Flux fills in %s from %s", prose.List(listed), describeRefs(from))
}

func describeRefs(refs []Tree) string {
	var names []string
	for _, ref := range refs {
		names = appendNew(names, fmt.Sprint(ref["kind"], " ", ref["name"]))
	}
	return strings.Join(names, " or ")
}

func textOf(value any) string {
	if value == nil {
		return ""
	}
	return fmt.Sprint(value)
}

// typeOfAll returns the type of a variable with these values. Flux substitutes text and then reads YAML, so a value that
// stands alone gets its type from its looks.
func typeOfAll(values ...string) string {
	all := func(is func(string) bool) bool {
		return !slices.ContainsFunc(values, func(v string) bool { return !is(v) })
	}
	switch {
	case all(func(v string) bool { n, err := strconv.Atoi(v); return err == nil && strconv.Itoa(n) == v }):
		return wire.TypeInt
	case all(func(v string) bool { return v == "true" || v == "false" }):
		return wire.TypeBool
	}
	return wire.TypeString
}

func typed(kind, text string) any {
	switch kind {
	case wire.TypeInt:
		n, _ := strconv.Atoi(text) // typeOfAll has chosen the type
		return n
	case wire.TypeBool:
		return text == "true"
	}
	return text
}
