package records

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Work is what an app's Jobs and hooks had done when a backup was taken. Backups of 0.6 and before hold none, and tell only
// which release was healthy.
type Work struct {
	Installed bool `json:"installed,omitempty"` // the install hooks had succeeded
	// Key is the App.Key of the last installation or upgrade. Hooks names those of its Jobs and Pods that had succeeded,
	// and Applied is set if its objects were in the cluster.
	Key     string   `json:"key,omitempty"`
	Hooks   []string `json:"hooks,omitempty"`
	Applied bool     `json:"applied,omitempty"`
	// Completed and Unfinished are the app's Jobs, as apply.RunOf names them.
	Completed  []string `json:"completed,omitempty"`
	Unfinished []string `json:"unfinished,omitempty"`
}

// Work returns the part of an app's Work that its hooks have done.
func (l *Lifecycle) Work() Work {
	switch l.Action {
	case ActionInstall, ActionUpgrade:
		return Work{Installed: l.Installed && !l.PostInstall, Key: l.Key, Hooks: l.Succeeded, Applied: l.Applied == l.Key}
	case ActionRollback:
		return Work{Installed: true}
	}
	return Work{}
}

// Restored tells the worker which work a restore has brought back with the data, and so must not be repeated.
type Restored struct {
	Work
	// Healthy is the App.Key of the last healthy release, whose Jobs and hooks had all succeeded.
	Healthy string `json:"healthy,omitempty"`
	// Filled are the site's claims that have their data back, and Empty those that start without, as NAMESPACE/NAME.
	Filled []string `json:"filled,omitempty"`
	Empty  []string `json:"empty,omitempty"`
}

// WasInstalled reports whether the app's data has seen the install hooks.
func (r *Restored) WasInstalled() bool { return r.Installed || r.Healthy != "" }

// RanJob reports whether a Job of the release with this key had completed.
func (r *Restored) RanJob(key, run string) bool {
	return !slices.Contains(r.Unfinished, run) && (key == r.Healthy || slices.Contains(r.Completed, run))
}

// RanHook reports whether a hook of the release with this key had succeeded, or belongs to an installation that had.
func (r *Restored) RanHook(key, name string, h wire.Hook) bool {
	upgrades := slices.Contains(h.Events, wire.PreUpgrade) || slices.Contains(h.Events, wire.PostUpgrade)
	return key == r.Healthy || (key == r.Key && slices.Contains(r.Hooks, name)) || (r.WasInstalled() && !upgrades)
}
