package regionapi

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
)

// Version is that of the protocol. Each end refuses another, so a new field needs no new version and a changed meaning does.
const Version = 1

// PathChannel is where a region connects to its parent.
const PathChannel = "/v1/region-channel"

// Paths that a region serves on the channel. The parent serves /git/fleet/ and /v2/ there, both read-only.
const (
	PathSync  = "/v1/parent/sync"
	PathSite  = "/v1/parent/sites/" // + name: the dashboard's page of a site
	PathRelay = "/v1/parent/relay"  // + a path of the region's hub
)

// Headers of a request below PathRelay. The roles are those of package access, and hold at all sites of the region.
const (
	HeaderUser        = "Atoll-Parent-User"         // query-escaped
	HeaderGrant       = "Atoll-Parent-Grant"        // the role that the user has by a Grant
	HeaderClusterRole = "Atoll-Parent-Cluster-Role" // the role that the user has by RBAC
)

const (
	// Silence is after how long without a sync each end gives the connection up.
	Silence = 30 * time.Second
	// MaxMessageBytes limits a Sync and a Report.
	MaxMessageBytes = 64 << 20
	// MaxRows limits the rows, and the deletions, of a Report.
	MaxRows = 500
)

// Sync is the parent's request for a Report.
type Sync struct {
	Version int `json:"version"`
	// Session changes whenever the parent may have lost a Report. The region then reports everything again.
	Session string `json:"session"`
	Order   *Order `json:"order,omitempty"` // nil: as before in this session
}

// Release identifies a release. Hubs compare commits: a hub may have numbered releases before it became a region.
type Release struct {
	Name   string `json:"name"`
	Commit string `json:"commit"`
}

// Order is all that the parent wants of a region now. It replaces the earlier one, so a missed order needs no replay.
type Order struct {
	// Release is the newest one whose turn has come in the region.
	Release Release `json:"release,omitzero"`
	// Images are the digests that the parent has pinned for Release, by reference.
	Images map[string]wire.Digest `json:"images,omitempty"`
	// Hosts are the names under which image references mean the parent's registry.
	Hosts []string `json:"hosts,omitempty"`
	// Steering has an entry for the commit of Release, and one for the commit that the region has reported.
	Steering map[string]Steering `json:"steering,omitempty"`
}

// Steering says how the region's rollouts of one commit are to be steered.
type Steering struct {
	Stops []Stop `json:"stops,omitempty"`
	// Resumed are the apps whose inherited stop a user has lifted at the parent.
	Resumed   []string `json:"resumed,omitempty"`
	Overrides []Scope  `json:"overrides,omitempty"`
	// Rollouts names, by app, the parent's rollout that brought the app as the commit has it. It is never nil.
	Rollouts map[string]string `json:"rollouts,omitzero"`
	// Earlier are further stops, of content that the commit no longer has. The rollout of such content stays active in a
	// region while its successor is queued.
	Earlier []Stop `json:"earlier,omitempty"`
	// Retries are users' requests to try rolled-back releases again.
	Retries []Retry `json:"retries,omitempty"`
}

// Retry applies once to each of the region's rollouts that its scope covers.
type Retry struct {
	Scope
	At time.Time `json:"at"` // by the parent's clock; identifies the request
}

// StopKind says why a rollout must not go on.
type StopKind string

// The kinds of stops, weakest first.
const (
	Wait StopKind = "wait" // for earlier regions
	Hold StopKind = "hold"
	Undo StopKind = "undo"
)

// Stop applies to the region's rollouts that its scope covers.
type Stop struct {
	Scope
	Kind   StopKind `json:"kind"`
	To     Release  `json:"to,omitzero"` // of an undo
	Reason string   `json:"reason"`
	// Default means that the undo returns each app to its own previous content, whichever release has that in the region.
	Default bool `json:"default,omitempty"`
	// SparesDone leaves rollouts alone that are done, whose content must stay approved.
	SparesDone bool `json:"sparesDone,omitempty"`
}

// Scope is the apps of one of the parent's rollouts: Apps or, if that is empty, all but Except.
type Scope struct {
	Apps   []string `json:"apps,omitempty"`
	Except []string `json:"except,omitempty"`
	// From and Before, if set, limit the releases of the region's rollouts. A queued rollout has the same apps as the
	// one that it waits for.
	From   string `json:"from,omitempty"`
	Before string `json:"before,omitempty"`
	// After takes the place of From for a rollout that was made before 0.5, when every push renamed it. After has each
	// app's last approved release, and the region's rollouts of all later releases count.
	After map[string]string `json:"after,omitempty"`
}

// Covers reports whether a region's rollout has an app of the scope. Each hub groups apps into rollouts by itself.
func (s Scope) Covers(r *Rollout) bool {
	if r.Release < s.From || (s.Before != "" && r.Release >= s.Before) {
		return false
	}
	if len(s.Apps) > 0 {
		return slices.ContainsFunc(r.Apps, func(app string) bool {
			return slices.Contains(s.Apps, app) && r.Release > s.After[app]
		})
	}
	return r.CatchAll || slices.ContainsFunc(r.Apps, func(app string) bool { return !slices.Contains(s.Except, app) })
}

// Outside lists the apps of a region's rollout that the scope does not have.
func (s Scope) Outside(r *Rollout) []string {
	return slices.DeleteFunc(slices.Clone(r.Apps), func(app string) bool {
		return slices.Contains(s.Apps, app) || (len(s.Apps) == 0 && !slices.Contains(s.Except, app))
	})
}

// Report is what has changed in a region since the last Report of the session.
type Report struct {
	Version int `json:"version"`
	// First begins a session: a site that the region has not reported by the first Report without More does not exist.
	First bool              `json:"first,omitempty"`
	Rows  []json.RawMessage `json:"rows,omitempty"` // each a Row
	Gone  []string          `json:"gone,omitempty"`
	More  bool              `json:"more,omitempty"`

	State    *State          `json:"state,omitempty"`
	Findings json.RawMessage `json:"findings,omitempty"` // all that the region's alerts find wrong
}

// State is a region besides its sites.
type State struct {
	Hub Hub `json:"hub"`
	// Release is the newest one, and Rollouts are the active ones. There are none while they are being created.
	Release  Release   `json:"release,omitzero"`
	Rollouts []Rollout `json:"rollouts,omitempty"`
	// Refused is the ordered release that the region could not make, and Refusal the cause.
	Refused string `json:"refused,omitempty"`
	Refusal string `json:"refusal,omitempty"`

	Apps map[string]api.AppCounts `json:"apps,omitempty"`
	// TeamRecipients are the region's public keys for the secrets of the teams in its newest release.
	TeamRecipients map[string]string `json:"teamRecipients,omitempty"`
}

// Rollout is one of a region's rollouts.
type Rollout struct {
	Name    string   `json:"name"`
	Release string   `json:"release,omitempty"`
	Apps    []string `json:"apps,omitempty"` // that it changes and still owns
	// CatchAll marks a rollout without apps.
	CatchAll bool `json:"catchAll,omitempty"`

	State            string         `json:"state"`
	Message          string         `json:"message,omitempty"`
	Counts           api.SiteCounts `json:"counts"`
	FailedEverywhere bool           `json:"failedEverywhere,omitempty"`
	FailedApps       []string       `json:"failedApps,omitempty"` // of a halt
	// StoppedBy is set for a held, halted or undone rollout.
	StoppedBy Origin `json:"stoppedBy,omitempty"`
}

// Origin says where a stop comes from.
type Origin string

// The origins of a stop.
const (
	ByParent  Origin = "parent"
	ByRegion  Origin = "region"  // its halt rule, or one of its users
	ByEarlier Origin = "earlier" // the region has stopped the same content in an earlier release
)

// DropIdentity removes from a request that is to be relayed all that says who makes it.
func DropIdentity(header http.Header) {
	for name := range header {
		for _, prefix := range []string{"Authorization", "Cookie", "Impersonate-", "X-Remote-", "Atoll-Parent-", "Atoll-Reach-", "Atoll-Forwarded"} {
			if strings.HasPrefix(http.CanonicalHeaderKey(name), prefix) {
				delete(header, name)
			}
		}
	}
}
