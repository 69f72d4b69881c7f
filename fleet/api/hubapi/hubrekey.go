package hubapi

import "time"

// HubRekeyPath returns a HubRekey to GET, and takes a HubRekeyStep by POST.
const HubRekeyPath = "/v1/hub-rekey"

// RekeyPhase is how far the hub has replaced its own keys.
type RekeyPhase string

// The phases, in order.
const (
	RekeyNone     RekeyPhase = "none"
	RekeyStarted  RekeyPhase = "started"
	RekeySwitched RekeyPhase = "switched"
	RekeyFinished RekeyPhase = "finished"
)

// HubRekeyStep asks for the next phase.
type HubRekeyStep struct {
	Phase RekeyPhase `json:"phase"`
	// Force finishes although something is pending.
	Force bool `json:"force,omitempty"`
}

// HubRekey is the state of the hub's latest rekey.
type HubRekey struct {
	ID      string     `json:"id,omitempty"`
	Phase   RekeyPhase `json:"phase"`
	Changed time.Time  `json:"changed,omitzero"`
	// CAHash is the SHA-256 of the new CA, and Recipient the new age key.
	CAHash    string `json:"caHash,omitempty"`
	Recipient string `json:"recipient,omitempty"`
	// Restart names the hub's processes that have not started since the last step. Pending is empty until they have,
	// except after the finish, when it lists the sites that were left behind.
	Restart []string  `json:"restart,omitempty"`
	Pending []Pending `json:"pending,omitempty"`
}

// Pending is something that still needs the hub's old keys.
type Pending struct {
	Kind   string `json:"kind"` // site, region, token, machine, app or file
	Name   string `json:"name"`
	Why    string `json:"why"`
	Remedy string `json:"remedy"`
}
