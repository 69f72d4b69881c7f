package importer

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/atollhq/atoll/internal/prose"
)

// openVariables are the references whose values only the running cluster has. Each is replaced by a numbered marker, which
// travels through patches, ConfigMaps and further Kustomizations as the value would.
type openVariables struct{ list []openVariable }

type openVariable struct {
	reference
	source string
}

var openValue = regexp.MustCompile(`unknown([0-9]{6})ab`)

func (o *openVariables) marker(r reference, source string) string {
	o.list = appendNew(o.list, openVariable{r, source})
	return fmt.Sprintf("unknown%06dab", slices.Index(o.list, openVariable{r, source}))
}

func (o *openVariables) of(marker string) (v openVariable, ok bool) {
	n, _ := strconv.Atoi(openValue.FindStringSubmatch(marker)[1]) // six digits
	if n >= len(o.list) {
		return v, false
	}
	return o.list[n], true
}

// canDeclare reports whether a site's variable can take the place of a reference.
func (im *importer) canDeclare(v openVariable) bool {
	return !v.modified && isVariableName(v.name) && !im.IsSecret(v.name, "any value")
}

// restored puts the references back in place of their markers.
func (im *importer) restored(text string) string {
	return openValue.ReplaceAllStringFunc(text, func(marker string) string {
		v, ok := im.open.of(marker)
		switch {
		case !ok:
			return marker
		case im.canDeclare(v):
			return "${" + v.name + "}"
		}
		return v.text
	})
}

// standIn is the value of an open variable while the import checks its output.
func standIn(name string) string { return fmt.Sprintf("x%x", name) }

// withStandIns returns a text as it is at a site during such a check.
func (im *importer) withStandIns(text string) string {
	return openValue.ReplaceAllStringFunc(text, func(marker string) string {
		if v, ok := im.open.of(marker); ok && im.canDeclare(v) {
			return standIn(v.name)
		}
		return im.restored(marker)
	})
}

// declareOpen gives a unit a variable for each marker that has reached it, or a task where no variable will do.
func (im *importer) declareOpen(u *unit) {
	if u.app == nil || len(im.open.list) == 0 {
		return
	}
	fixed := openValue.FindAllString(toYAML(u.app.identity)+toYAML(u.app.Chart), -1)
	markers := slices.Concat(fixed, openValue.FindAllString(toYAML(u.app.content), -1))
	for _, o := range u.expected {
		mapTexts(o.Data, func(text string) string {
			markers = appendNew(markers, openValue.FindAllString(text, -1)...)
			return text
		})
	}
	for _, marker := range markers {
		switch v, ok := im.open.of(marker); {
		case !ok:
		case im.canDeclare(v) && !slices.Contains(fixed, marker):
			u.values[v.name] = siteValue{text: standIn(v.name), ofSite: true, openIn: v.source}
		case im.IsSecret(v.name, "any value"):
			u.todo(SecretVariables, "Flux fills in %s from %s", v.text, v.source)
		default:
			u.todo(Variables, "Flux fills in %s from %s, which a variable of atoll cannot do in this form or place", v.text, v.source)
		}
	}
}

// openTasks returns one task for each Secret or ConfigMap whose values the sites need, however many apps use them.
func openTasks(units []*unit) []task {
	bySource := map[string][]string{}
	for _, u := range units {
		for name, value := range u.values {
			if value.openIn != "" && u.app != nil {
				bySource[value.openIn] = appendNew(bySource[value.openIn], name)
			}
		}
	}
	var all advice
	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		all.todo(SiteValues, "Flux takes %s from %s", prose.List(slices.Sorted(slices.Values(bySource[source]))), source)
	}
	return all.tasks
}
