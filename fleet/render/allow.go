package render

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/skew"
	"github.com/atollhq/atoll/fleet/render/schema"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

var (
	plainEntry = regexp.MustCompile(`^[\w./-]+$`)
	wildcard   = regexp.MustCompile(`[*?[\\]`)
)

// allowEntry returns the line of app.yaml that allows exactly one object or file, ready to be pasted.
func allowEntry(key, name string) string {
	if !plainEntry.MatchString(name) {
		name = "'" + strings.ReplaceAll(wildcard.ReplaceAllString(name, `\$0`), "'", "''") + "'"
	}
	return fmt.Sprintf("`allow: {%s: [%s]}`", key, name)
}

// objectRemedy completes the remedy of an object's problem with what app.yaml can do about that problem.
func (w *work) objectRemedy(o *object, filled wire.Manifest, p schema.Problem, g guesses) string {
	if w.kinds.Lookup(textAt(filled, "apiVersion"), textAt(filled, "kind")) == nil {
		return w.kindRemedy(o, p)
	}
	try := remedyFor(p, filled)
	if o.node != nil && !o.fetched {
		return try // the user can edit the file
	}
	try += "; app.yaml can correct it with `patches`"
	if condition, ok := w.whenSitesAccept(o, filled, g); ok {
		try += ", or" + condition + " let it pass with " + allowEntry("schema", o.allowKey())
	}
	return try
}

// kindRemedy offers apiVersions only for a group that a CustomResourceDefinition could bring.
func (w *work) kindRemedy(o *object, p schema.Problem) string {
	apiVersion, group := textAt(o.data, "apiVersion"), o.id().Group
	builtin := !strings.Contains(group, ".") || len(w.oldest.Names(group+"/v1", "")) > 0
	try := p.Try
	switch {
	case try != schema.TryDefinition:
	case builtin:
		try = "correct apiVersion or kind; `kubectl api-resources` lists those that a site has"
	case w.fleet.Owner != nil:
		try = "ask the platform team to add the CustomResourceDefinition"
	}
	if builtin {
		return try
	}
	return try + fmt.Sprintf("; if sites have this kind from elsewhere, add `apiVersions: [%s/%s]` to app.yaml", apiVersion, o.kind())
}

// whenSitesAccept reports whether sites could apply an object that the checks refuse, and under which condition.
// Skipping the checks of any other object would only move the failure from the push to the sites.
func (w *work) whenSitesAccept(o *object, filled wire.Manifest, g guesses) (condition string, ok bool) {
	applied := asApplied(filled)
	problems := w.kinds.Check(applied)
	if slices.ContainsFunc(problems, schema.Problem.StopsApply) {
		if w.newest == nil || len(w.newest.Check(applied)) > 0 {
			return "", false
		}
		condition = ", if all of the app's sites run Kubernetes " + skew.MinorOf(w.newest.Version).String() + ","
	}
	// Without a problem of the schema or the API server, one of atoll's own validators has spoken. Sites run those too.
	accepted := len(w.schemaProblems(filled)) > 0 && !slices.ContainsFunc(w.server.ask(applied).problems,
		func(p dryrun.Problem) bool { return len(p.Path) == 0 || !g.in(schema.Problem(p)) })
	if !accepted && o.previewed && condition == "" {
		return ", if the cause is the placeholder of a generated or encrypted value,", true
	}
	return condition, accepted
}

// asApplied returns an object without the fields that a site removes first.
func asApplied(object wire.Manifest) wire.Manifest {
	applied := maps.Clone(object)
	delete(applied, "status")
	if metadata, ok := applied["metadata"].(wire.Manifest); ok {
		metadata = maps.Clone(metadata)
		delete(metadata, "creationTimestamp")
		applied["metadata"] = metadata
	}
	return applied
}

// warnOfUnchecked names what sites will refuse in a built-in object whose checks are off. A site's webhook or newer
// Kubernetes may know better, so the commit passes.
func (w *work) warnOfUnchecked(o *object, filled wire.Manifest, g guesses) {
	kinds := cmp.Or(w.newest, w.oldest)
	if kinds.Lookup(textAt(filled, "apiVersion"), o.kind()) == nil || secrets.IsEncrypted(filled) {
		return
	}
	applied := asApplied(filled)
	problems := slices.DeleteFunc(kinds.Check(applied), func(p schema.Problem) bool { return !p.StopsApply() })
	if len(problems) == 0 && len(g.keys) == 0 && !o.previewed && o.kind() != "CustomResourceDefinition" { // slow to validate
		problems, _ = w.refused(applied, nil)
	}
	for _, p := range problems {
		w.warnOf(o.finding(p.Path, p.Text+"; the object's checks are off, but a site's API server is likely to refuse it", p.Try))
	}
}
