package wire

// Origin is what a site cannot tell of a change from its content and from the time of its arrival.
type Origin struct {
	// Release names the push, if the change may reach the site together with an earlier one.
	Release string `json:"release,omitempty"`
	// Undo means that a person has undone the content that the change replaces.
	Undo bool `json:"undo,omitempty"`
}
