package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Manifest is a Kubernetes object of any kind, as decoded JSON.
type Manifest = map[string]any

// ResourcePolicyAnnotation with the value "keep" leaves an object on the site when a release no longer has it, as in Helm.
const ResourcePolicyAnnotation = "helm.sh/resource-policy"

// Namespace is an app's namespace. The site creates it before the app's objects and never deletes it.
type Namespace struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels,omitempty"`
}

// HookEvent is a moment in an app's life at a site. The names are Helm's.
type HookEvent string

// The events at which hooks run.
const (
	PreInstall   HookEvent = "pre-install"
	PostInstall  HookEvent = "post-install"
	PreUpgrade   HookEvent = "pre-upgrade"
	PostUpgrade  HookEvent = "post-upgrade"
	PreRollback  HookEvent = "pre-rollback"
	PostRollback HookEvent = "post-rollback"
	PreDelete    HookEvent = "pre-delete"
	PostDelete   HookEvent = "post-delete"
)

// HookDeletePolicy says when a hook's object is deleted. The names are Helm's.
type HookDeletePolicy string

// The delete policies. A hook that names none has BeforeHookCreation.
const (
	BeforeHookCreation HookDeletePolicy = "before-hook-creation"
	HookSucceeded      HookDeletePolicy = "hook-succeeded"
	HookFailed         HookDeletePolicy = "hook-failed"
)

// Hook is an object that a site creates at certain events only. It is not in the app's inventory and has no drift repair.
type Hook struct {
	Events []HookEvent        `json:"events"`
	Weight int                `json:"weight,omitempty"`
	Delete []HookDeletePolicy `json:"delete,omitempty"`
	Object Manifest           `json:"object"`
}

// Deletes reports whether the hook has a delete policy.
func (h Hook) Deletes(p HookDeletePolicy) bool {
	return slices.Contains(h.Delete, p) || (len(h.Delete) == 0 && p == BeforeHookCreation)
}

// HooksAt returns the hooks of one event, in the order of the list.
func HooksAt(hooks []Hook, event HookEvent) []Hook {
	return slices.DeleteFunc(slices.Clone(hooks), func(h Hook) bool { return !slices.Contains(h.Events, event) })
}

// Chart is a Helm chart whose output differs by site: it generates values, looks at the cluster or has encrypted values. The
// site renders the chart, and Bundle.Objects and Bundle.Hooks are a preview with placeholders.
type Chart struct {
	Release    string `json:"release"`
	Namespace  string `json:"namespace"`
	Kubernetes string `json:"kubernetes"` // as 1.36
	// APIVersions are the chart's .Capabilities.APIVersions.
	APIVersions []string    `json:"apiVersions,omitempty"`
	Files       []ChartFile `json:"files"`
	// Values are JSON objects; later ones win. One that sops has encrypted stays encrypted here, and its secrets are sealed to
	// the site like those of an object.
	Values  []json.RawMessage `json:"values,omitempty"`
	Patches []ObjectPatch     `json:"patches,omitempty"`
	// Substitution says which ${names} in the chart's output are variables.
	Substitution Substitution `json:"substitution,omitempty"`
}

// ChartFile is one file of a chart. Text holds UTF-8, so that deltas between releases stay small; Data holds anything else.
type ChartFile struct {
	Name string `json:"name"`
	Text string `json:"text,omitempty"`
	Data []byte `json:"data,omitempty"`
}

// Substitution says how ${...} in an app's objects is read.
type Substitution string

// The modes of substitution.
const (
	// SubstituteAuto replaces variables, and reads $${ as an escape in objects that have no ${...} of their own.
	SubstituteAuto Substitution = ""
	// SubstituteVariables replaces variables and leaves all other text as written.
	SubstituteVariables Substitution = "variables"
	// SubstituteOff leaves all text as written.
	SubstituteOff Substitution = "off"
)

// ObjectPatch is a strategic merge patch or a JSON patch, as in the patches of a kustomization.
type ObjectPatch struct {
	Patch  string       `json:"patch"`
	Target *PatchTarget `json:"target,omitempty"`
}

// PatchTarget selects the objects of a patch, as in kustomize.
type PatchTarget struct {
	Group              string `json:"group,omitempty"`
	Version            string `json:"version,omitempty"`
	Kind               string `json:"kind,omitempty"`
	Namespace          string `json:"namespace,omitempty"`
	Name               string `json:"name,omitempty"`
	LabelSelector      string `json:"labelSelector,omitempty"`
	AnnotationSelector string `json:"annotationSelector,omitempty"`
}

func (b *Bundle) checkLifecycle() error {
	if b.Namespace != nil && !ValidName(b.Namespace.Name) {
		return fmt.Errorf("%q is not a valid namespace name", clip(b.Namespace.Name))
	}
	if len(b.Hooks) > MaxBundleObjects {
		return fmt.Errorf("%d hooks are more than %d", len(b.Hooks), MaxBundleObjects)
	}
	for i, h := range b.Hooks {
		metadata, _ := h.Object["metadata"].(Manifest)
		named := text(metadata["name"]) != "" || text(metadata["generateName"]) != ""
		if text(h.Object["apiVersion"]) == "" || text(h.Object["kind"]) == "" || !named {
			return fmt.Errorf("hook %d lacks apiVersion, kind or name", i+1)
		}
	}
	if b.Chart != nil && len(b.Chart.Files) == 0 {
		return errors.New("the chart has no files")
	}
	return nil
}

// HookAnnotation names the events of a Helm hook.
const HookAnnotation = "helm.sh/hook"

// UninstallHook reports whether an object is a Helm hook for deletion or rollback only. No site applies one as an ordinary
// object, although bundles made before CapabilityLifecycle hold them as such.
func UninstallHook(object Manifest) bool {
	metadata, _ := object["metadata"].(Manifest)
	annotations, _ := metadata["annotations"].(Manifest)
	for event := range strings.SplitSeq(text(annotations[HookAnnotation]), ",") {
		if !slices.Contains([]HookEvent{PreDelete, PostDelete, PreRollback, PostRollback}, HookEvent(strings.ToLower(strings.TrimSpace(event)))) {
			return false
		}
	}
	return true
}
