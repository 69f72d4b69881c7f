package hubapi

import (
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/siterekey"
)

// Rekey is the answer of GET and POST /v1/sites/NAME/rekey.
type Rekey struct {
	siterekey.Status
	// Ended is the group token that a POST has revoked.
	Ended *enrol.Token `json:"ended,omitempty"`
}
