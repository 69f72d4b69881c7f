package assignment

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/versioned"
)

// AnnotationChange holds a rollout's Change. Legacy rollouts have none.
const AnnotationChange = hubapi.AnnotationChange

const changeFormat versioned.Format = 1

// Change records which apps a rollout was made for, and where they stood before it. It is a stored format.
type Change struct {
	// Follows is the release before the rollout's own, and so the last one with the earlier content.
	Follows string `json:"follows,omitempty"`
	// Apps are the apps that the rollout was made for.
	Apps map[string]Baseline `json:"apps,omitempty"`
	// Team owns the apps. If the platform has pushed the change, the team may still not steer the rollout.
	Team string `json:"team,omitempty"`
	// UndoNote is that of api.RolloutStatus.
	UndoNote string `json:"undoNote,omitempty"`
	// Removes means that the release has none of the apps.
	Removes bool `json:"removes,omitempty"`
	// Queued means that the rollout has not started, because it waits for the current rollout of its apps.
	Queued bool `json:"queued,omitempty"`
	// SharesContent is set on a queued rollout that brings some sites the same content as the current rollout. If that
	// one is stopped, the queued one must not start.
	SharesContent bool `json:"sharesContent,omitempty"`
	// Restarted is the last release that has edited the rollout's waves.
	Restarted string `json:"restarted,omitempty"`
	// Site is set if the release only edits this one site.
	Site string `json:"site,omitempty"`
	// Parent is, at a region, the parent's rollout of the same change.
	Parent string `json:"parent,omitempty"`
	// Converted is set if a hub before 0.5 made the rollout; see legacy.go.
	Converted *Conversion `json:"adopted,omitempty"`
}

// Baseline is where an app stood when a rollout took the app over. The earlier rollout goes on with its other apps, and
// its state soon says nothing about this one. So the new rollout keeps a record.
type Baseline struct {
	Approved string `json:"approved,omitempty"` // a release; "" if none ever was
	UndoTo   string `json:"undoTo,omitempty"`   // the default target of an undo
	CameWith string `json:"cameWith,omitempty"` // the release that brought the content of UndoTo, if that is an earlier one
	Stop     Stop   `json:"stop,omitempty"`     // how the earlier rollout's content was stopped
}

// Stop is how content was stopped, or "".
type Stop string

// The ways to stop content.
const (
	Halted Stop = "halted"
	Held   Stop = "held"
	Undone Stop = "undone"
)

// Encode returns the value of AnnotationChange.
func (c *Change) Encode() string {
	text, _ := changeFormat.Marshal(c) // strings and booleans always encode
	return string(text)
}

// EditsSite reports whether a Rollout object assesses the edit of one site.
func EditsSite(o *api.Rollout) bool {
	c := changeOf(o)
	return c != nil && c.Site != ""
}

// changeOf returns nil for an object without a readable Change.
func changeOf(o *api.Rollout) *Change {
	var c Change
	err := json.Unmarshal([]byte(o.Annotations[AnnotationChange]), &c)
	if err != nil {
		return nil
	}
	return &c
}

// CheckFormat refuses a rollout that a newer hub has made.
func CheckFormat(o *api.Rollout) error {
	return changeFormat.Check("rollout "+o.Name, []byte(o.Annotations[AnnotationChange]))
}

// RemainingApps lists the apps that a Rollout object still has, as far as its status knows.
func RemainingApps(o *api.Rollout) []string {
	c := changeOf(o)
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Apps)), func(app string) bool { return o.Status.Replaced[app] != "" })
}
