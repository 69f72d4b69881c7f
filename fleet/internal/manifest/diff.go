package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pmezard/go-difflib/difflib"
	"sigs.k8s.io/yaml"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/internal/prose"
)

// Change is one object that differs.
type Change struct {
	App     string `json:"app"`
	Variant string `json:"variant,omitempty"`
	Object  string `json:"object"`
	What    string `json:"what"` // added, removed or changed
	Diff    string `json:"diff"`
}

// Options say how views are compared.
type Options struct {
	ByVariant   bool // the views are of all variants, and not of one site
	HideSecrets bool
}

// Compare lists the objects that differ, by app, variant and name.
func Compare(before, after []render.View, o Options) []Change {
	old, now := byName(before, o.ByVariant), byName(after, o.ByVariant)
	both := maps.Clone(old)
	maps.Copy(both, now)
	out := []Change{}
	for _, k := range slices.SortedFunc(maps.Keys(both), func(a, b place) int {
		return cmp.Or(cmp.Compare(a.app, b.app), cmp.Compare(a.variant, b.variant), cmp.Compare(a.object, b.object))
	}) {
		was, is := old[k], now[k]
		if o.HideSecrets {
			was, is = hideBoth(was, is)
		}
		a, b := lines(was), lines(is)
		if slices.Equal(a, b) {
			continue
		}
		c := Change{App: k.app, Variant: k.variant, Object: k.object, What: "changed"}
		name := strings.Join(slices.DeleteFunc([]string{k.app, k.variant, k.object}, func(s string) bool { return s == "" }), "/")
		from, to := "a/"+name, "b/"+name
		if was == nil {
			c.What, from = "added", os.DevNull
		}
		if is == nil {
			c.What, to = "removed", os.DevNull
		}
		// Written to memory, so it cannot fail.
		c.Diff, _ = difflib.GetUnifiedDiffString(difflib.UnifiedDiff{A: a, B: b, FromFile: from, ToFile: to, Context: 3})
		out = append(out, c)
	}
	return out
}

// maxObjectLines keeps one large object, such as a CRD, from pushing all others out of a comment.
const maxObjectLines = 150

// Summary is the diff for a pull request's comment. It hides secrets, and shows a change that variants share only once.
func Summary(before, after []render.View) string {
	type edit struct{ app, object, lines string }
	var order []edit
	shared := map[edit][]Change{}
	for _, c := range Compare(before, after, Options{ByVariant: true, HideSecrets: true}) {
		body := slices.Collect(strings.Lines(c.Diff))[2:] // the header names the variant
		body = slices.DeleteFunc(body, func(line string) bool { return strings.HasPrefix(line, "@@") })
		key := edit{c.App, c.Object, strings.Join(body, "")}
		if shared[key] == nil {
			order = append(order, key)
		}
		shared[key] = append(shared[key], c)
	}
	var text strings.Builder
	for _, key := range order {
		all := slices.Collect(strings.Lines(shared[key][0].Diff))
		text.WriteString(strings.Join(all[:min(len(all), maxObjectLines)], ""))
		if more := len(all) - maxObjectLines; more > 0 {
			fmt.Fprintf(&text, "# not shown: %s of this object\n", prose.Count(more, "more line"))
		}
		var others []string
		for _, c := range shared[key][1:] {
			others = append(others, c.Variant)
		}
		if len(others) > 0 {
			fmt.Fprintf(&text, "# the same in %s %s\n", prose.Pick(len(others), "variant", "variants"), prose.List(others))
		}
	}
	return text.String()
}

// place names an object among the views.
type place struct{ app, variant, object string }

func byName(views []render.View, byVariant bool) map[place]wire.Manifest {
	out := map[place]wire.Manifest{}
	for _, v := range views {
		variant := ""
		if byVariant {
			variant = v.Variant
		}
		for _, o := range v.Objects {
			out[place{v.App, variant, nameOf(o)}] = o
		}
		for _, h := range v.Hooks {
			out[place{v.App, variant, fmt.Sprintf("%s (hook %v)", nameOf(h.Object), h.Events)}] = h.Object
		}
	}
	return out
}

func nameOf(o wire.Manifest) string {
	metadata, _ := o["metadata"].(wire.Manifest)
	name := fmt.Sprint(o["kind"])
	if ns, _ := metadata["namespace"].(string); ns != "" {
		name += "." + ns
	}
	return name + "." + fmt.Sprint(metadata["name"])
}

func lines(o wire.Manifest) []string {
	if o == nil {
		return nil
	}
	text, err := yaml.Marshal(o)
	if err != nil {
		return []string{fmt.Sprintf("# cannot be shown: %v\n", err)}
	}
	return slices.Collect(strings.Lines(string(text)))
}
