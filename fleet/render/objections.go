package render

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// guesses are values of an object that nobody knows here: those that no site has given yet, and secrets.
type guesses struct {
	keys  []string              // where they stand
	again func() map[string]any // the object with other guesses
}

func guessesIn(o *object, values map[string]any, guessed map[string]bool) guesses {
	if wire.Untouched(o.data) {
		guessed = nil
	}
	keys := holesOf(o.data, nil, guessed)
	for _, s := range o.secrets {
		keys = append(keys, schema.Problem{Path: s.Path}.Key())
	}
	return guesses{keys, func() map[string]any { return guessAgain(o, values, guessed) }}
}

// at tells whether a problem is with a guess.
func (g guesses) at(p schema.Problem) bool { return slices.Contains(g.keys, p.Key()) }

// in tells whether a problem is with a guess, or with something that holds one.
func (g guesses) in(p schema.Problem) bool {
	key := p.Key()
	return slices.ContainsFunc(g.keys, func(guess string) bool {
		rest, ok := strings.CutPrefix(guess, key)
		return ok && (key == "" || rest == "" || rest[0] == '.' || rest[0] == '[')
	})
}

// guessAgain fills an object with guesses that are as good as the first; nil when they are not.
func guessAgain(o *object, values map[string]any, guessed map[string]bool) map[string]any {
	others := maps.Clone(values)
	for name, is := range guessed {
		if !is {
			continue
		}
		switch x := values[name].(type) {
		case string:
			others[name] = "other" + x
		case int64:
			others[name] = x + 1000
		case bool:
			others[name] = !x
		}
	}
	tree, err := manifest.Copy(o.data), error(nil)
	if !wire.Untouched(o.data) {
		tree, err = wire.Fill(tree, others)
	}
	filled, _ := tree.(map[string]any)
	if err == nil && secrets.IsEncrypted(filled) {
		filled, err = secrets.Sample(filled, o.secrets)
	}
	if err != nil {
		return nil
	}
	return filled
}

// objections says what is wrong with an object that has its values in place: what the oldest or newest Kubernetes of the fleet does not know, and what an API
// server would refuse besides. What a guess is to blame for is left out: the values of the sites are looked at once there are any.
func (w *work) objections(o *object, filled map[string]any, g guesses) []schema.Problem {
	problems := explainDeviceAddress(o, w.schemaProblems(filled))
	if slices.ContainsFunc(problems, g.at) {
		return slices.DeleteFunc(problems, g.at) // the guess does not fit, so an API server would speak of little else
	}
	w.define(o)
	refused, warnings := w.refused(filled, problems)
	for _, p := range warnings {
		// Generators write formats such as int64 into most CRDs, and their warnings would crowd out those that matter.
		if !g.in(schema.Problem(p)) && !strings.HasPrefix(p.Text, "unrecognized format") {
			w.warn(o.finding(p.Path, p.Text, "").String())
		}
	}
	if len(refused) > 0 && len(g.keys) > 0 {
		others, _ := w.refused(g.again(), problems)
		refused = slices.DeleteFunc(refused, func(p schema.Problem) bool {
			return g.in(p) || !slices.ContainsFunc(others, func(q schema.Problem) bool { return p.Key() == q.Key() })
		})
	}
	if problems = append(problems, refused...); len(problems) > 0 {
		return problems
	}
	return w.checkObject(o, filled, g)
}

// refused is what an API server says of an object, without what is known of it already.
func (w *work) refused(filled map[string]any, known []schema.Problem) (refused []schema.Problem, warnings []dryrun.Problem) {
	if len(known) > 0 {
		filled, _ = manifest.Copy(filled).(map[string]any)
		for _, p := range known {
			forget(filled, p.Path)
		}
	}
	v := w.server.ask(filled)
	for _, s := range v.problems {
		about := func(p schema.Problem) bool {
			return within(p.Path, s.Path) || within(s.Path, p.Path) || p.Misspells(s.Path)
		}
		if !slices.ContainsFunc(known, about) {
			refused = append(refused, schema.Problem(s))
		}
	}
	return refused, v.warnings
}

// server asks an API server's code once for equal objects: variants have most of theirs in common, and sites many values.
type server struct {
	*dryrun.Server
	said        map[[sha256.Size]byte]*verdict
	definitions map[id][]*object // of custom kinds that nobody has used yet, by group and kind
}

// verdict is what is said of one object.
type verdict struct {
	problems, warnings []dryrun.Problem
	defined            bool // as a custom kind
}

func newServer() server {
	return server{dryrun.New(), map[[sha256.Size]byte]*verdict{}, map[id][]*object{}}
}

func (s server) ask(o map[string]any) *verdict {
	text, err := json.Marshal(o)
	if err != nil {
		return &verdict{problems: []dryrun.Problem{{Text: err.Error(), Try: "write plain values"}}}
	}
	key := sha256.Sum256(text)
	v := s.said[key]
	if v == nil {
		v = &verdict{}
		v.problems, v.warnings = s.Create(o)
		s.said[key] = v
	}
	return v
}

// defines notes a definition for when the first object of its kind is checked: to compile its rules takes a while.
func (s server) defines(o *object) {
	kind := id{Group: textAt(o.data, "spec", "group"), Kind: textAt(o.data, "spec", "names", "kind")}
	s.definitions[kind] = append(s.definitions[kind], o)
}

func textAt(node any, path ...string) string { return manifest.Text(node, path...) }

// define learns the kind of an object if the repository defines it. What is wrong with the definition is said where that is checked.
func (w *work) define(o *object) {
	kind := id{Group: o.id().Group, Kind: o.kind()}
	for _, d := range w.server.definitions[kind] {
		v := w.server.ask(d.data)
		if len(v.problems) > 0 || v.defined {
			continue
		}
		v.defined = true
		if err := w.server.Define(d.data); err != nil {
			w.add(d.finding([]string{"spec", "versions"}, err.Error(), "correct the schema of that version"))
		}
	}
	delete(w.server.definitions, kind)
}

// within tells whether a path leads through another one, or to it.
func within(path, parent []string) bool {
	return len(path) >= len(parent) && slices.Equal(path[:len(parent)], parent)
}

// forget puts nothing in place of a value that could not be decoded, so that all the others can.
func forget(node any, path []string) {
	last := len(path) - 1
	if last < 0 {
		return
	}
	switch parent := dryrun.At(node, path[:last]).(type) {
	case map[string]any:
		if _, there := parent[path[last]]; there {
			parent[path[last]] = nil
		}
	case []any:
		for i := range parent {
			if fmt.Sprint(i) == path[last] {
				parent[i] = nil
			}
		}
	}
}
