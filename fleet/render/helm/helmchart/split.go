package helmchart

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	release "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/yamlfile"
)

// Document is one YAML document of a chart's output.
type Document struct {
	Source string          `json:"source"`         // the file, as chart/templates/x.yaml
	Text   string          `json:"text,omitempty"` // as the template gave it; empty for files of crds/ and items of lists
	JSON   json.RawMessage `json:"json"`           // as Helm and kubectl read Text
	// Hook is set for a hook, without its Object.
	Hook *wire.Hook `json:"hook,omitempty"`

	name, kind string
}

// Note is something to say about a file of the chart.
type Note struct {
	Source string `json:"source"`
	Text   string `json:"text"`
}

// Output is a chart's output in documents: the files of crds/, the templates' objects, then the hooks in the order in which
// they run. Test hooks are left out.
type Output struct {
	Documents []Document `json:"documents"`
	Problems  []Note     `json:"problems,omitempty"` // output that is not YAML
	Warnings  []Note     `json:"warnings,omitempty"`
}

func split(t texts) Output {
	var out Output
	for _, crd := range t.crds {
		for _, text := range documentsOf(string(crd.File.Data)) {
			if d, ok := out.parse(crd.Filename, text); ok {
				d.Text = ""
				out.Documents = append(out.Documents, items(d)...)
			}
		}
	}
	var hooks []Document
	for _, source := range slices.Sorted(maps.Keys(t.templates)) {
		for _, text := range documentsOf(t.templates[source]) {
			d, ok := out.parse(source, text)
			switch {
			case !ok || !out.classify(&d):
			case d.Hook != nil:
				hooks = append(hooks, items(d)...)
			default:
				out.Documents = append(out.Documents, items(d)...)
			}
		}
	}
	slices.SortStableFunc(hooks, func(a, b Document) int {
		return cmp.Or(cmp.Compare(a.Hook.Weight, b.Hook.Weight), cmp.Compare(a.name, b.name), installOrder(a.kind)-installOrder(b.kind))
	})
	out.Documents = append(out.Documents, hooks...)
	return out
}

// items takes a list of objects apart.
func items(d Document) []Document {
	var list struct {
		Kind  string
		Items []json.RawMessage
	}
	if !bytes.Contains(d.JSON, []byte(`List"`)) || json.Unmarshal(d.JSON, &list) != nil ||
		(list.Kind != "List" && (list.Items == nil || !strings.HasSuffix(list.Kind, "List"))) {
		return []Document{d}
	}
	all := make([]Document, len(list.Items))
	for i, item := range list.Items {
		all[i] = d
		all[i].JSON, all[i].Text = item, ""
	}
	return all
}

func installOrder(kind string) int {
	if i := slices.Index(releaseutil.InstallOrder, kind); i >= 0 {
		return i
	}
	return len(releaseutil.InstallOrder)
}

// hiddenSeparator is a document separator after one of YAML's rarer line ends. YAML allows none inside a string.
var hiddenSeparator = regexp.MustCompile(`[\r\x{85}\x{2028}\x{2029}]---([\s\x{85}\x{2028}\x{2029}]|$)`)

func documentsOf(text string) []string {
	// Helm sees a separator only after a line feed, and would drop the documents that follow another line end.
	for range 2 { // adjacent separators share a line end
		text = hiddenSeparator.ReplaceAllString(text, "\n---$1")
	}
	parts := releaseutil.SplitManifests(text)
	keys := slices.Collect(maps.Keys(parts)) // manifest-0, manifest-1, ...
	slices.SortFunc(keys, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	all := make([]string, len(keys))
	for i, key := range keys {
		all[i] = parts[key] + "\n" // as Helm joins them, which a block of text at the end shows
	}
	return all
}

// parse reports false for a document that is empty or malformed.
func (o *Output) parse(source, text string) (Document, bool) {
	data, strictErr := yaml.YAMLToJSONStrict([]byte(text))
	if strictErr != nil {
		var err error
		if data, err = yaml.YAMLToJSON([]byte(text)); err != nil {
			o.Problems = append(o.Problems, Note{source, syntaxError(text, err)})
			return Document{}, false
		}
		_, cause, _ := strings.Cut(strictErr.Error(), "\n")
		o.Warnings = append(o.Warnings, Note{source, "a key stands twice and the last one wins, as in Helm: " + wire.OneLine(cause)})
	}
	return Document{Source: source, Text: text, JSON: data}, string(data) != "null"
}

// syntaxError prefers a cause that an editor does not show, such as a tab, to the parser's message.
func syntaxError(text string, err error) string {
	if p := yamlfile.Check([]byte(text)); p != nil {
		if cause, ok := strings.CutPrefix(p.Text, "not YAML: the line "); ok {
			return fmt.Sprintf("not YAML: line %d %s", p.Line, cause)
		}
	}
	return "not YAML: " + strings.TrimPrefix(err.Error(), "yaml: ")
}

// classify lets Helm say whether a document is a hook. It reports false for a document that is never installed.
func (o *Output) classify(d *Document) bool {
	if !strings.Contains(d.Text, release.HookAnnotation) {
		return true
	}
	hooks, others, err := releaseutil.SortManifests(map[string]string{d.Source: d.Text}, nil, releaseutil.InstallOrder)
	switch {
	case err != nil:
		o.Problems = append(o.Problems, Note{d.Source, err.Error()})
		return false
	case len(others) > 0:
		return true
	case len(hooks) == 0:
		o.Warnings = append(o.Warnings, Note{d.Source, "an object is left out, as in Helm: its helm.sh/hook names an unknown event"})
		return false
	}
	h := hooks[0]
	d.name, d.kind, d.Hook = h.Name, h.Kind, &wire.Hook{Weight: h.Weight}
	for _, event := range h.Events {
		if event != release.HookTest {
			d.Hook.Events = append(d.Hook.Events, wire.HookEvent(event))
		}
	}
	for _, policy := range h.DeletePolicies {
		d.Hook.Delete = append(d.Hook.Delete, wire.HookDeletePolicy(policy))
	}
	return len(d.Hook.Events) > 0
}

// changed returns the documents of the templates whose text differs between two renderings.
func changed(a, b texts) (before, after []Document) {
	only := func(t, other texts) []Document {
		differing := maps.Clone(t.templates)
		maps.DeleteFunc(differing, func(source, text string) bool { return other.templates[source] == text })
		return split(texts{templates: differing}).Documents
	}
	return only(a, b), only(b, a)
}

// differ reports whether two renderings would install something different.
func differ(a, b texts) bool {
	before, after := changed(a, b)
	return !slices.EqualFunc(before, after, func(x, y Document) bool { return string(x.JSON) == string(y.JSON) })
}
