package hubapi

import (
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// RolloutFailures is the response of GET /v1/rollouts/NAME/failures.
type RolloutFailures struct {
	Groups []FailureGroup `json:"groups"` // most sites first
	// Warnings say what is missing.
	Warnings []string `json:"warnings,omitempty"`
}

// FailureGroup is the sites at which an app failed for one cause.
type FailureGroup struct {
	App   string `json:"app,omitempty"` // empty for a site whose apps report nothing wrong
	Cause string `json:"cause"`
	// Undo means that the sites failed with the release that an undo returned them to.
	Undo   bool         `json:"undo,omitempty"`
	Images ImageChange  `json:"images,omitzero"`
	Sites  []FailedSite `json:"sites"` // connected ones first
}

// FailedSite is one site of a FailureGroup.
type FailedSite struct {
	Name    string      `json:"name"`
	Outcome Outcome     `json:"outcome"`
	At      time.Time   `json:"at"`
	Bundle  wire.Digest `json:"bundle,omitempty"`  // that failed
	Message string      `json:"message,omitempty"` // if it differs from the group's cause
}

// Outcome is what became of a failure, as far as its rollout saw.
type Outcome string

// The outcomes.
const (
	OutcomeRolledBack Outcome = "rolledBack"
	OutcomeFailed     Outcome = "failed"
	OutcomeTimedOut   Outcome = "timedOut"
	OutcomeRecovered  Outcome = "recovered"
)

// ImageChange compares the images of two versions of an app.
type ImageChange struct {
	Before    []string `json:"before,omitempty"`
	After     []string `json:"after,omitempty"`
	Unchanged []string `json:"unchanged,omitempty"`
}

// AppImageChange is an item of GET /v1/rollouts/NAME/images.
type AppImageChange struct {
	App string `json:"app"`
	ImageChange
}

// SiteImages is the response of GET /v1/site-images.
type SiteImages struct {
	Sites []string `json:"sites"`
	// Warnings name the sites and regions whose images are not known.
	Warnings []string `json:"warnings,omitempty"`
}

// AppStatus is an item of GET /v1/sites/SITE/apps and, with Site, of GET /v1/apps/APP/sites.
type AppStatus struct {
	Site string `json:"site,omitempty"`
	wire.AppStatus
	Images []string `json:"images,omitempty"` // of Bundle
}
