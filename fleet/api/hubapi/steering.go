package hubapi

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Steering holds the fields of api.RolloutSpec by which users control a rollout. A nil field is left unchanged.
type Steering struct {
	Hold     *bool   `json:"hold,omitempty"`
	Promote  *int    `json:"promote,omitempty"`
	Reason   string  `json:"reason"`
	Undo     *string `json:"undo,omitempty"`
	Override *bool   `json:"override,omitempty"`
	// Retries are added to those of the rollout.
	Retries map[string]metav1.Time `json:"retries,omitempty"`

	// Generation is the rollout's metadata.generation that the order is for, or 0 for whichever it has. The hub refuses
	// the order, unless it is a hold, if another order or a halt has raised the generation since.
	Generation int64 `json:"-"`
	// Anyway confirms an Undo to a release that has failed or is stopped.
	Anyway bool `json:"-"`
}

// RolloutPatch is the merge patch that steers a rollout.
type RolloutPatch struct {
	Metadata OrderMetadata `json:"metadata,omitzero"`
	Spec     Steering      `json:"spec"`
}

// OrderMetadata carries Steering.Generation and Steering.Anyway.
type OrderMetadata struct {
	Generation  int64             `json:"generation,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// Patch returns the merge patch of an order.
func (s Steering) Patch() RolloutPatch {
	patch := RolloutPatch{Metadata: OrderMetadata{Generation: s.Generation}, Spec: s}
	if s.Anyway && s.Undo != nil {
		patch.Metadata.Annotations = map[string]string{AnnotationUndoAnyway: *s.Undo}
	}
	return patch
}

// AnnotationUndoAnyway confirms, in the same request, the release that spec.undo names. The hub does not store it.
const AnnotationUndoAnyway = "fleet.atoll.dev/undo-anyway"

// AnnotationChange is on every rollout that keeps its apps through later pushes. Its value is private to the hub.
const AnnotationChange = "fleet.atoll.dev/change"

const (
	// LabelRelease is on each rollout that the hub has made. Its value is the release.
	LabelRelease = "fleet.atoll.dev/release"
	// LabelEmptyRelease is on a rollout without apps. Its value is the release.
	LabelEmptyRelease = "fleet.atoll.dev/empty-release"
	// NotEmpty, at the end of a label selector, leaves out the rollouts without apps.
	NotEmpty = ",!" + LabelEmptyRelease
)
