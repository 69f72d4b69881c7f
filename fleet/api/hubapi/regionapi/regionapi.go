// Package regionapi holds the bodies of a parent hub's routes for regions, and the messages between a parent and a
// region. JSON keys are a stable interface. fleet/hub/regions/parent/DESIGN.md describes the protocol.
package regionapi

import "time"

const (
	// Label names the region of a site: on the parent's copy of the site, and in a site file.
	Label = "fleet.atoll.dev/region"
	// Path lists the regions. The parent relays a request below Path/NAME/ to that region's hub.
	Path = "/v1/regions"
)

// The states of a region.
const (
	Pending   = "Pending" // has never connected
	Connected = "Connected"
	Unknown   = "Unknown" // does not reach the parent
)

// Parent is a region's view of its parent.
type Parent struct {
	URL    string `json:"url"`
	Region string `json:"region"` // this hub's name there
	// Problem is empty while the two are connected.
	Problem string `json:"problem,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

// Region is an item of GET /v1/regions.
type Region struct {
	Name string `json:"name"`
	// Order places the region in rollouts. Lower numbers go first, and equal numbers together.
	Order int    `json:"order"`
	State string `json:"state"`
	Hub
	// Heard is set while the state is Unknown.
	Heard time.Time `json:"heard,omitzero"`
	Sites int       `json:"sites"`
	// Release is the newest one that the region has made.
	Release string `json:"release,omitempty"`
	// Problem says what needs a person.
	Problem string `json:"problem,omitempty"`
}

// Hub is what a region says about itself.
type Hub struct {
	URL     string `json:"url"` // at which sites and users reach the region
	Version string `json:"version,omitempty"`
	// Role is the highest that the parent's users get in the region.
	Role string `json:"role,omitempty"`
	// Recipient is the region's public key for secrets.
	Recipient string `json:"recipient,omitempty"`
}

// NewRegion is the body of POST /v1/regions.
type NewRegion struct {
	Name string `json:"name"`
	// Order 0 puts the region after all others.
	Order int `json:"order,omitempty"`
}

// Change is the body of PATCH /v1/regions/NAME.
type Change struct {
	Order    int  `json:"order,omitempty"` // 0 keeps the order
	NewToken bool `json:"newToken,omitempty"`
}

// Changed is the response to both.
type Changed struct {
	Name      string `json:"name"`
	Order     int    `json:"order"`
	ParentURL string `json:"parentURL"`
	Token     string `json:"token,omitempty"`
}
