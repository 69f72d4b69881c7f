// Package hubapi holds the request and response bodies of the hub's HTTP routes under /v1/.
//
// The hub and `atoll fleet` share these types, so the client builds without the hub. JSON keys are a stable interface.
package hubapi

import (
	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi/regionapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/sites"
)

// Status is the response of GET /v1/status.
type Status struct {
	Sites    map[api.Phase]int         `json:"sites"`
	Total    int                       `json:"total"`
	Releases map[string]sites.Progress `json:"releases"`
	Newest   string                    `json:"newest,omitempty"`
	Rollouts []Rollout                 `json:"rollouts,omitempty"` // of the newest release; empty while the hub creates them
	Apps     map[string]api.AppCounts  `json:"apps"`
	Hub      string                    `json:"hub"`
	Sessions int                       `json:"sessions"`
	// Targeted is how many sites are to get the newest release, including those whose wave has not come. Releases counts
	// only the sites that are assigned a release.
	Targeted int `json:"targeted,omitempty"`
	// Kept counts, by removed app, the sites that still have some of its objects.
	Kept map[string]int `json:"kept,omitempty"`
	// Troubles lists the first few sites, by name, on which something is wrong; those that cannot trade come first.
	Troubles []Trouble `json:"troubles,omitempty"`
	// Staging and Staged count the sites that download a release, and those that have it and wait to activate it.
	Staging int `json:"staging,omitempty"`
	Staged  int `json:"staged,omitempty"`
	// OnHold counts the sites that postpone changes themselves. Holds lists the first few, with their reasons.
	OnHold int       `json:"onHold,omitempty"`
	Holds  []Trouble `json:"holds,omitempty"`
	// Metered counts the connected sites that are on their backup link.
	Metered int `json:"metered,omitempty"`
	// Ahead counts the connected sites that run something newer than the backup from which the hub was restored.
	Ahead int `json:"ahead,omitempty"`
	// Trade counts the enrolled sites by their verdict. It is absent while no site has sent one.
	Trade map[wire.TradeState]int `json:"trade,omitempty"`
	// Backup is about the hub itself. It is absent for a user who sees only some sites.
	Backup *HubBackup `json:"backup,omitempty"`
	// Regions are those of a parent hub. The other counts include their sites.
	Regions []regionapi.Region `json:"regions,omitempty"`
	// Parent is set by a hub that is a region.
	Parent *regionapi.Parent `json:"parent,omitempty"`
	// Sources are those of the user's sources that have failed, or whose last commit was refused.
	Sources []SourceProblem `json:"sources,omitempty"`
	// Drafting is set until the newest release has all its rollouts. A team cannot see the one that is created last.
	Drafting bool `json:"drafting,omitempty"`
}

// SourceProblem says why a source brings no new release.
type SourceProblem struct {
	Source  string             `json:"source"`
	Message string             `json:"message,omitempty"` // if the source has failed
	Refused *api.RefusedCommit `json:"refused,omitempty"`
}

// Rollout is the progress of one rollout.
type Rollout struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Message string `json:"message"`
	Left    int    `json:"left"` // reachable sites that have not settled
	Team    string `json:"team,omitempty"`
	// Apps names, for display, the apps of an earlier release's main rollout.
	Apps string `json:"apps,omitempty"`
	// Hold is the rollout's spec.hold, which the state Done does not show.
	Hold bool `json:"hold,omitempty"`
}

// Trouble is the worst problem at a site.
type Trouble struct {
	Site    string `json:"site"`
	Message string `json:"message"`
}

// Why explains why a site, or one of its apps, is not on the newest release.
type Why struct {
	Why     string `json:"why"`
	Site    string `json:"site"`
	App     string `json:"app,omitempty"`
	Desired string `json:"desired,omitempty"`
	Current string `json:"current,omitempty"`
	Newest  string `json:"newest,omitempty"`
	Rollout string `json:"rollout,omitempty"`
	// Trade is the site's verdict, if it has sent one.
	Trade *api.SiteTrade `json:"trade,omitempty"`
}
