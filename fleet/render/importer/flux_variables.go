package importer

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	fluxkustomize "github.com/fluxcd/pkg/kustomize"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/kustomize/api/provider"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// reference is one ${name}, with a default as in ${name:=default}, or with another modifier as in ${name/./-}.
type reference struct {
	text, name, fallback  string
	hasFallback, modified bool
}

var (
	referenceForm = regexp.MustCompile(`(\$*)\$\{(#?)([A-Za-z_]\w*)([^${}]*)(\}?)`)
	fallbackForm  = regexp.MustCompile(`^:?[-=](.*)`)
)

// referenceIn reads a match of referenceForm. ok is false if $$ escapes it.
func referenceIn(m []string) (r reference, ok bool) {
	r = reference{text: m[0][len(m[1]):], name: m[3], modified: m[2]+m[4] != "" || m[5] == ""}
	if fallback := fallbackForm.FindStringSubmatch(m[4]); fallback != nil && m[5] != "" {
		r.fallback, r.hasFallback, r.modified = fallback[1], true, false
	}
	return r, len(m[1])%2 == 0
}

func references(text string) (all []reference) {
	for _, m := range referenceForm.FindAllStringSubmatch(text, -1) {
		if r, ok := referenceIn(m); ok {
			all = append(all, r)
		}
	}
	return all
}

// substitution is the postBuild of a Kustomization. A nil one changes nothing.
type substitution struct {
	*openVariables
	values map[string]siteValue
	// secret says from which Secret a name comes, and absent names the sources that the repository lacks.
	secret map[string]string
	absent []string
	// defaults are the references with a default in the unit's objects. The declaration takes the default over.
	defaults []reference
}

func (w *walk) newSubstitution(postBuild Tree, namespace string) *substitution {
	s := &substitution{openVariables: &w.open, values: map[string]siteValue{}, secret: map[string]string{}}
	set := func(from Tree, values Tree, ofSite bool) {
		for name, value := range values {
			delete(s.secret, name)
			s.values[name] = siteValue{text: strings.ReplaceAll(textOf(value), "\n", ""), ofSite: ofSite}
			if from["kind"] == "Secret" || withheldValue.MatchString(textOf(value)) {
				delete(s.values, name)
				s.secret[name] = "Secret " + nameOfRef(from)
			}
		}
	}
	for _, from := range mappings(get[[]any](postBuild, "substituteFrom")) {
		object := w.lookUp(get[string](from, "kind"), namespace, nameOfRef(from))
		w.used[nameOfRef(from)] = true
		if object == nil {
			s.absent = append(s.absent, describeRef(from))
		}
		set(from, merge(get[Tree](object, "data"), get[Tree](object, "stringData")), true)
	}
	set(Tree{"name": "postBuild.substitute"}, get[Tree](postBuild, "substitute"), false)
	if len(s.values)+len(s.secret)+len(s.absent) == 0 && postBuild["substituteStrategy"] != "Always" {
		return nil
	}
	return s
}

func describeRef(ref Tree) string { return fmt.Sprint(ref["kind"], " ", ref["name"]) }

func skipsSubstitution(object Tree) bool {
	const mark = "kustomize.toolkit.fluxcd.io/substitute"
	return labelOf(object, mark) == fluxkustomize.DisabledValue || get[Tree](object, "metadata.annotations")[mark] == fluxkustomize.DisabledValue
}

// sourceOf names where a variable comes from if only the running cluster has its value, and is "" otherwise.
func (s *substitution) sourceOf(r reference) string {
	if _, known := s.values[r.name]; known || s.secret[r.name] != "" || r.hasFallback {
		return s.secret[r.name]
	}
	return strings.Join(s.absent, " or ")
}

// apply substitutes with Flux's own code, after it has put markers in place of the variables without a known value.
func (s *substitution) apply(u *unit, o Object) Tree {
	if s == nil {
		return o.Data
	}
	hasVariables := false
	marked, _ := mapTexts(o.Data, func(text string) string {
		if !strings.Contains(text, "$") || skipsSubstitution(o.Data) {
			return text
		}
		hasVariables = true
		return referenceForm.ReplaceAllStringFunc(text, func(match string) string {
			if r, ok := referenceIn(referenceForm.FindStringSubmatch(match)); ok && s.sourceOf(r) != "" {
				return strings.TrimSuffix(match, r.text) + s.marker(r, s.sourceOf(r))
			}
			return match
		})
	}).(Tree)
	if !hasVariables {
		return o.Data
	}
	filled, err := s.substitute(marked)
	if err != nil { // it could quote a value
		u.todo(Correct, "Flux cannot fill in the variables of %s %s in %s", o.Data["kind"], nameOf(o.Data), o.File)
		return o.Data
	}
	return filled
}

func (s *substitution) substitute(object Tree) (Tree, error) {
	values := Tree{}
	for name, value := range s.values {
		values[name] = value.text
	}
	resource, err := provider.NewDefaultDepProvider().GetResourceFactory().FromMap(object)
	if err != nil {
		return nil, err
	}
	kustomization := unstructured.Unstructured{Object: Tree{"spec": Tree{"postBuild": Tree{"substitute": values}}}}
	if _, err := fluxkustomize.SubstituteVariables(context.Background(), nil, kustomization, resource, // a dry run makes no request
		fluxkustomize.SubstituteWithDryRun(true), fluxkustomize.SubstituteWithAlways(true)); err != nil {
		return nil, err
	}
	text, err := resource.MarshalJSON()
	if err != nil {
		return nil, err
	}
	var filled Tree
	err = kjson.Unmarshal(text, &filled)
	return filled, err
}

// declare gives the unit the known variables that one of its own objects uses.
func (s *substitution) declare(u *unit, written Tree) {
	for _, r := range s.review(u, written) {
		value := s.values[r.name]
		if r.hasFallback {
			s.defaults = appendNew(s.defaults, r)
			if value.text == "" {
				value.text = r.fallback
			}
		}
		if isVariableName(r.name) && !openValue.MatchString(value.text) {
			u.values[r.name] = value
		}
	}
}

// review returns the references of an object that have a value, and reports those for which that value is in doubt.
func (s *substitution) review(u *unit, written Tree) (all []reference) {
	if s == nil || skipsSubstitution(written) {
		return nil
	}
	var found []reference
	mapTexts(written, func(text string) string {
		found = append(found, references(text)...)
		return text
	})
	for _, r := range found {
		switch _, known := s.values[r.name]; {
		case s.sourceOf(r) != "":
			if r.hasFallback {
				s.defaults = appendNew(s.defaults, r)
			}
			continue
		case !known && r.hasFallback && len(s.absent) > 0:
			u.shared.todo(Compare, "variables with a default have that value, although %s may set them", strings.Join(s.absent, " or "))
			u.note("${%s} has its default", r.name)
		case !known && !r.hasFallback:
			u.note("${%s} is empty, because nothing sets it", r.name)
		}
		all = append(all, r)
	}
	return all
}

func isVariableName(name string) bool {
	return wire.ValidVariable(name) && name != repo.VariableSite && name != repo.VariableTimeZone
}

func (a *advice) reportUnknown(names []string, from []Tree) {
	try, listed, sources := Variables, []string{}, []string{}
	for _, ref := range from {
		if sources = appendNew(sources, describeRef(ref)); ref["kind"] == "Secret" {
			try = SecretVariables
		}
	}
	for _, name := range names {
		listed = appendNew(listed, "${"+name+"}")
	}
	if len(listed) == 0 {
		listed = []string{"the variables"}
	}
	a.todo(try, "Flux fills in %s from %s", prose.List(listed), strings.Join(sources, " or "))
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
