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
}

// RolloutPatch is the merge patch that steers a rollout.
type RolloutPatch struct {
	Spec Steering `json:"spec"`
}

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
