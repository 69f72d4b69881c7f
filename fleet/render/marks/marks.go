// Package marks reads the annotations by which objects steer Argo CD, Flux and Helm.
//
// A mark is either honoured, by adding atoll's annotation of the same meaning, or reported with its nearest
// equivalent. README.md lists them.
package marks

import (
	"cmp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/takeover"
	"github.com/atollhq/atoll/fleet/render/manifest"
)

const (
	flux        = "kustomize.toolkit.fluxcd.io/"
	syncOptions = "argocd.argoproj.io/sync-options"
	// SyncWave orders the objects of an Application, and its hooks.
	SyncWave = "argocd.argoproj.io/sync-wave"
)

// Mark is an annotation or a label.
type Mark struct{ Key, Value string }

func (m Mark) String() string { return m.Key + ": " + m.Value }

// Honoured is another tool's mark, and atoll's annotation of the same meaning.
type Honoured struct{ Theirs, Ours Mark }

var honoured = []Honoured{
	{Mark{flux + "prune", "disabled"}, Mark{takeover.LabelPrune, "never"}},
	{Mark{flux + "substitute", "disabled"}, Mark{wire.VariablesAnnotation, "off"}},
	{Mark{flux + "force", "enabled"}, Mark{takeover.AnnotationForce, "enabled"}},
	{Mark{flux + "ssa", "Merge"}, Mark{takeover.AnnotationDrift, "merge"}},
	{Mark{flux + "ssa", "Ignore"}, Mark{takeover.AnnotationDrift, "ignore"}},
	{Mark{flux + "reconcile", "disabled"}, Mark{takeover.AnnotationDrift, "ignore"}},
	{Mark{syncOptions, "Prune=false"}, Mark{takeover.LabelPrune, "never"}},
	{Mark{syncOptions, "Prune=confirm"}, Mark{takeover.LabelPrune, "never"}},
	{Mark{syncOptions, "Delete=false"}, Mark{takeover.LabelPrune, "never"}},
	{Mark{syncOptions, "Delete=confirm"}, Mark{takeover.LabelPrune, "never"}},
	{Mark{syncOptions, "Force=true"}, Mark{takeover.AnnotationForce, "enabled"}},
	{Mark{"argocd.argoproj.io/ignore-healthcheck", "true"}, Mark{"fleet.atoll.dev/health", "off"}},
}

// CreatedOnce is honoured on a PersistentVolumeClaim only. Its spec cannot change, except to grow, and sites keep the
// volume, the class and a larger size of any claim.
var CreatedOnce = Honoured{Mark{flux + "ssa", "IfNotPresent"}, Mark{takeover.AnnotationDrift, "merge"}}

// Ignored is a mark that has no effect at a site.
type Ignored struct {
	Mark
	Effect, Try string
	// Harmful is set if a site would run or overwrite what the author has excluded.
	Harmful bool
	// settledBy is the key of atoll's mark with which an author has answered this one.
	settledBy string
}

var ignored = []Ignored{
	{
		Mark: CreatedOnce.Theirs, Harmful: true, settledBy: takeover.AnnotationDrift,
		Effect: "sites would overwrite the values that were changed there",
		Try: "leave the fields that change out of the manifest, and annotate it with `" + takeover.AnnotationDrift +
			": merge`; if all sites have the object, `ignore` freezes it",
	},
	{
		Mark: Mark{"helm.toolkit.fluxcd.io/driftDetection", "disabled"}, settledBy: takeover.AnnotationDrift,
		Effect: "sites repair changes to the object",
		Try:    "annotate it with `" + takeover.AnnotationDrift + ": merge` to keep what others add",
	},
	{
		Mark: Mark{syncOptions, "Replace=true"}, settledBy: takeover.AnnotationForce,
		Effect: "sites change the object with server-side apply, which takes objects of any size",
		Try:    "remove the option, or annotate the object with `" + takeover.AnnotationForce + ": enabled` if a field cannot change in place",
	},
	{
		Mark: Mark{syncOptions, "Validate=false"}, settledBy: manifest.SchemaAnnotation,
		Effect: "the push checks the object against its kind",
		Try:    "remove the option, or annotate the object with `" + manifest.SchemaAnnotation + ": \"off\"`",
	},
}

// Read returns the marks of an object. An annotation of atoll's that the object has already wins over the others.
func Read(object wire.Manifest) (add []Honoured, report []Ignored) {
	candidates := honoured
	if manifest.Text(object, "kind") == "PersistentVolumeClaim" {
		candidates = append(slices.Clip(honoured), CreatedOnce)
	}
	for _, h := range candidates {
		taken := slices.ContainsFunc(add, func(other Honoured) bool { return other.Ours.Key == h.Ours.Key })
		if has(object, h.Theirs) && valueOf(object, h.Ours.Key) == "" && !taken {
			add = append(add, h)
		}
	}
	for _, i := range ignored {
		settled := slices.ContainsFunc(add, func(h Honoured) bool { return h.Ours.Key == i.settledBy })
		if has(object, i.Mark) && valueOf(object, i.settledBy) == "" && !settled {
			report = append(report, i)
		}
	}
	return add, report
}

// valueOf also reads labels, as Flux does.
func valueOf(object wire.Manifest, key string) string {
	return cmp.Or(manifest.Annotation(object, key), manifest.Text(object, "metadata", "labels", key))
}

func has(object wire.Manifest, m Mark) bool {
	return slices.ContainsFunc(listAt(object, m.Key), func(item string) bool { return strings.EqualFold(item, m.Value) })
}

// listAt returns the items of a mark whose value is a list with commas.
func listAt(object wire.Manifest, key string) (items []string) {
	for item := range strings.SplitSeq(valueOf(object, key), ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
