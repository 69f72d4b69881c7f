// Package takeover holds the rules by which the agent takes over objects that already exist in a cluster.
//
// The agent follows them, and the plan of `atoll fleet adopt` predicts their result, so both import this package.
package takeover

import (
	"bytes"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// Names that the agent puts on objects.
const (
	FieldManager = "atoll-fleet"
	LabelApp     = "fleet.atoll.dev/app"
	LabelPrune   = "fleet.atoll.dev/prune"

	AnnotationDrift     = "fleet.atoll.dev/drift"
	AnnotationForce     = "fleet.atoll.dev/force"
	AnnotationRestart   = "fleet.atoll.dev/restart-on-config-change"
	AnnotationConfig    = "fleet.atoll.dev/config" // on a pod template
	AnnotationRestarted = "kubectl.kubernetes.io/restartedAt"
)

// Tool is the field manager of a tool that people use. The agent takes its fields, and so removes those that the
// manifest lacks.
type Tool struct {
	Name  string
	Exact bool // otherwise Name is a prefix: kubectl has a manager for each of its commands
}

// Tools lists them for objects of an API group. The delivery tools that atoll replaces are among them: a field that one
// of those still owned could never be removed by a release. On their own kinds, those tools are controllers.
func Tools(group string) []Tool {
	tools := []Tool{{"kubectl", false}, {"before-first-apply", true}, {"helm", true}, {"k9s", true}}
	if strings.HasSuffix(group, ".fluxcd.io") || strings.HasSuffix(group, ".cattle.io") || group == "argoproj.io" {
		return tools
	}
	return append(tools, Tool{"kustomize-controller", true}, Tool{"helm-controller", true}, Tool{"argocd-controller", true},
		Tool{"argocd-application-controller", true}, Tool{"fleetagent", true}, Tool{"deploy@", false}) // the last is K3s
}

// IsTool reports whether an entry of managedFields is that of one of Tools.
func IsTool(e metav1.ManagedFieldsEntry) bool {
	group, _, _ := strings.Cut(e.APIVersion, "/")
	return slices.ContainsFunc(Tools(group), func(t Tool) bool {
		return e.Manager == t.Name || (!t.Exact && strings.HasPrefix(e.Manager, t.Name))
	})
}

// FieldsOf returns the fields of one entry of managedFields. The API server wrote the entry, so one that cannot be
// parsed is treated as empty.
func FieldsOf(e metav1.ManagedFieldsEntry) *fieldpath.Set {
	set := &fieldpath.Set{}
	if e.FieldsV1 == nil || set.FromJSON(bytes.NewReader(e.FieldsV1.GetRawBytes())) != nil {
		return &fieldpath.Set{}
	}
	return set
}
