package hubapi

import (
	"time"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
)

// NewToken is the request of POST /v1/enrol-tokens.
type NewToken struct {
	Site    string            `json:"site,omitempty"`
	Labels  map[string]string `json:"labels,omitempty"`
	Uses    int               `json:"uses,omitempty"`
	Expires time.Time         `json:"expires,omitzero"`
	Note    string            `json:"note,omitempty"`
	Text    string            `json:"text,omitempty"` // enrol.FromSiteToken of the site token; if empty, the hub generates one
}

// MadeToken is the response to NewToken.
type MadeToken struct {
	enrol.Token
	Text string `json:"text"`
	URL  string `json:"url"`
}

// Approval is the request of POST /v1/waiting/CODE/approve.
type Approval struct {
	Site   string            `json:"site"`
	Labels map[string]string `json:"labels,omitempty"`
	// Node and Grant are for spares. Without a Grant, the hub asks the site for one.
	Node  string `json:"node,omitempty"`
	Grant []byte `json:"grant,omitempty"`
}

// Revocation is the request of POST /v1/sites/NAME/revoke.
type Revocation struct {
	Reason    string `json:"reason,omitempty"`
	KeepToken bool   `json:"keepToken,omitempty"` // keep the group token that the site enrolled with valid
}

// Revoked is the response to Revocation.
type Revoked struct {
	Ended *enrol.Token `json:"ended,omitempty"` // the group token that was revoked with the site
}

// NewUserToken is the request of POST /v1/user-tokens.
type NewUserToken struct {
	User   string        `json:"user"`
	Groups []string      `json:"groups,omitempty"`
	Note   string        `json:"note,omitempty"`
	For    time.Duration `json:"for,omitempty"` // nanoseconds; 0 never expires
}

// MadeUserToken is the response to NewUserToken.
type MadeUserToken struct {
	sites.UserToken
	Token string `json:"token"`
	// URL and CAPin let a client find and verify the hub.
	URL   string `json:"url,omitempty"`
	CAPin string `json:"caPin,omitempty"`
}

// Identity is the response of GET /v1/whoami.
type Identity struct {
	Groups []string `json:"groups"`
	User   string   `json:"user"`
	// Roles and Teams say what the user may do.
	Roles []string   `json:"roles,omitempty"`
	Teams []TeamRole `json:"teams,omitempty"`
	// HubRoles are the ClusterRoles that are bound to the user or to one of the groups. Hubs before 0.6 omit them.
	HubRoles []string `json:"hubRoles,omitempty"`
}

// TeamRole is a user's role in a team.
type TeamRole struct {
	Team string `json:"team"`
	Role string `json:"role"`
}

// Recipient is the response of GET /v1/secrets/recipient: the age recipient to which secrets are encrypted.
type Recipient struct {
	Recipient string `json:"recipient"`
	// Team is the team that the keys belong to. It is empty for the platform's keys.
	Team string `json:"team,omitempty"`
	// Regions has the keys of the hub's regions, by name. That of a region which has never connected is empty.
	Regions map[string]string `json:"regions,omitempty"`
}
