package transfer

import (
	"slices"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/fleet/secrets"
)

// AppReleases is what a site knew of one app's releases when it made a backup.
type AppReleases struct {
	Name    string    `json:"name"`
	Healthy []Release `json:"healthy,omitempty"` // the newest first
	Failed  string    `json:"failed,omitempty"`  // wire.App.Key of the release that was rolled back
	Reason  string    `json:"reason,omitempty"`

	Work records.Work `json:"work,omitzero"`
}

// StoppedTrade reports whether the rollback was for closing the shop. Backups have stored that in Reason since 0.4.
func (a AppReleases) StoppedTrade() bool { return statustext.App{Reason: a.Reason}.StoppedTrade() }

// Release names a bundle, which the hub has. Its secrets are in the clear, as are the archive's Secrets.
type Release struct {
	App     wire.App        `json:"app"`
	Secrets []secrets.Value `json:"secrets,omitempty"`
}

// WithRollbacks adds what the hub knows, which includes the rollbacks after the backup.
func WithRollbacks(saved []AppReleases, rolledBack []wire.RolledBack) []AppReleases {
	apps := slices.Clone(saved)
	for _, back := range rolledBack {
		i := slices.IndexFunc(apps, func(a AppReleases) bool { return a.Name == back.App })
		if i < 0 {
			i, apps = len(apps), append(apps, AppReleases{Name: back.App})
		}
		apps[i].Failed, apps[i].Reason = back.Key, back.Reason
	}
	return apps
}

// LastHealthy passes over a release that was healthy at the time of the backup and failed later.
func (a AppReleases) LastHealthy() (Release, bool) {
	for _, r := range a.Healthy {
		if r.App.Name == a.Name && r.App.Bundle.Valid() && r.App.Key() != a.Failed {
			return r, true
		}
	}
	return Release{}, false
}
