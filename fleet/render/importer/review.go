package importer

import (
	"cmp"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/importer/fields"
	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/marks"
)

// review holds settings against the table of fields. It reports all that are not converted, and returns a copy with the others.
func (a *advice) review(section fields.Section, settings Tree) Tree {
	kept, _ := a.reviewAt(section, "", settings).(Tree)
	return merge(kept)
}

// reviewAt returns nil if nothing of the value is converted.
func (a *advice) reviewAt(section fields.Section, at string, value any) any {
	entry, known := section.Find(at)
	shown := at
	if text, isText := value.(string); isText && known {
		if special, _ := section.Find(at + "=" + text); special != nil || (entry == nil && text != "") {
			entry, shown = special, at+": "+text
		}
	}
	tree, isTree := value.(Tree)
	list, isList := value.([]any)
	switch {
	case value == nil:
	case entry != nil && entry.Treatment == fields.Converted:
		return manifest.Copy(value)
	case entry == nil && isTree && (known || at == ""):
		kept := Tree{}
		for _, key := range slices.Sorted(maps.Keys(tree)) {
			if inner := a.reviewAt(section, strings.TrimPrefix(at+"."+key, "."), tree[key]); inner != nil {
				kept[key] = inner
			}
		}
		return kept
	case entry == nil && isList && known:
		kept := []any{}
		for _, item := range list {
			if inner := a.reviewAt(section, at, item); inner != nil {
				kept = append(kept, inner)
			}
		}
		return kept
	case !known || !isEmpty(value):
		a.treat(entry, shown)
	}
	return nil
}

func (a *advice) treat(entry *fields.Entry, setting string) {
	switch {
	case entry == nil:
		a.todo(Setting, "%s is not a setting that this version of atoll knows", setting)
	case entry.Treatment == fields.Task:
		a.todo(Setting, "%s has no equivalent: %s", setting, entry.Why)
	case entry.Treatment == fields.Noted:
		a.note("%s is not carried over: %s", setting, entry.Why)
	}
}

func isEmpty(value any) bool {
	if children := childrenOf(value); children != nil {
		return !slices.ContainsFunc(slices.Collect(maps.Values(children)), func(child any) bool { return !isEmpty(child) })
	}
	return value == nil || reflect.ValueOf(value).IsZero()
}

// leftOver reports the converted settings that a reader has not taken: they have another type, or do not apply here.
func (a *advice) leftOver(rest Tree) {
	for _, key := range keysOf(rest, "") {
		a.todo(Setting, "%s has no equivalent in app.yaml", key)
	}
}

var toolMark = regexp.MustCompile(`^(argocd\.argoproj\.io|[a-z.]*\.fluxcd\.io|fleet\.cattle\.io)/`)

// reviewMarks holds the annotations and labels of an object against the table. Package marks carries out the converted ones.
func (a *advice) reviewMarks(object Tree) {
	if honoured, _ := marks.Read(object); slices.Contains(honoured, marks.CreatedOnce) {
		a.note("a claim with `ssa: IfNotPresent` keeps its volume and class, but grows if its manifest asks for more than it has")
	}
	for _, field := range []string{"metadata.annotations", "metadata.labels"} {
		all := get[Tree](object, field)
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if toolMark.MatchString(key) && textOf(all[key]) != "false" {
				entry, _ := fields.Marks.Find(key)
				ofDomain, _ := fields.Marks.Find(toolMark.FindString(key) + "*")
				a.treat(cmp.Or(entry, ofDomain), key)
			}
		}
	}
}
