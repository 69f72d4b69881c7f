package hubapi

// Steering holds the fields of api.RolloutSpec by which users control a rollout. A nil field is left unchanged.
type Steering struct {
	Hold     *bool   `json:"hold,omitempty"`
	Promote  *int    `json:"promote,omitempty"`
	Reason   string  `json:"reason"`
	Undo     *string `json:"undo,omitempty"`
	Override *bool   `json:"override,omitempty"`
}

// RolloutPatch is the merge patch that steers a rollout.
type RolloutPatch struct {
	Spec Steering `json:"spec"`
}
