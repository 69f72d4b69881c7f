package hubkeys

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/enrol"
	"github.com/atollhq/atoll/fleet/hub/internal/history"
	"github.com/atollhq/atoll/fleet/internal/hubapi"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/fleet/sites"
)

const (
	// diskShareDelay covers the longest pause between a node's attempts to store a share for new CAs.
	diskShareDelay = 15 * time.Minute
	// waitingFor is how long a machine that has fallen silent in the waiting room still counts.
	waitingFor = 24 * time.Hour
)

// Fleet is where the service looks for whatever still needs the old keys.
type Fleet struct {
	Sites *sites.Store
	// Regions returns the regions that have not connected with a token of the hub's present CAs.
	Regions func(context.Context) ([]string, error)
	// Newest returns the newest release, or nil.
	Newest func(context.Context) (*api.Release, error)
	Bundle func(wire.Digest) ([]byte, error)
}

// pending lists the sites that lack the keys of the plan's phase. The rest can only be put right after the switch.
func (f Fleet) pending(ctx context.Context, p *Plan, newRing *secrets.Keyring, now time.Time) (all []hubapi.Pending, err error) {
	err = each(ctx, f.Sites, sites.KindSite, func(known enrol.Site) {
		if row, exists := f.Sites.Remembered(known.Name); exists {
			all = append(all, pendingSite(known, &row.Status, p, now)...)
		}
	})
	if err != nil || p.Phase != hubapi.RekeySwitched {
		return all, err
	}
	regions, regionErr := f.Regions(ctx)
	for _, name := range regions {
		all = append(all, hubapi.Pending{Kind: "region", Name: name, Why: "has not connected with a token from after the switch",
			Remedy: "restart the region with the token of `atoll fleet hub set NAME --new-token`"})
	}
	tokenErr := each(ctx, f.Sites, sites.KindToken, func(t enrol.Token) {
		if t.HubKeys != p.Mark() && len(t.Uses) < t.MaxUses && t.Ended.IsZero() && (t.Expires.IsZero() || now.Before(t.Expires)) {
			all = append(all, hubapi.Pending{Kind: "token", Name: t.ID, Why: "can enrol a site whose nodes know only the old CA",
				Remedy: "enrol its sites, or run `atoll fleet token delete ID` and install their nodes again"})
		}
	})
	waitingErr := each(ctx, f.Sites, sites.KindWaiting, func(w enrol.Waiting) {
		if now.Sub(w.Seen) < waitingFor {
			all = append(all, hubapi.Pending{Kind: "machine", Name: w.ID, Why: "waits for approval, and may know only the old CA",
				Remedy: "approve it; see `atoll fleet site waiting`"})
		}
	})
	apps, secretErr := f.pendingSecrets(ctx, newRing)
	return append(all, apps...), errors.Join(regionErr, tokenErr, waitingErr, secretErr)
}

// pendingSite returns why a site needs the old keys, or nothing.
func pendingSite(known enrol.Site, st *api.SiteStatus, p *Plan, now time.Time) []hubapi.Pending {
	because := func(why, try string) []hubapi.Pending {
		return []hubapi.Pending{{Kind: "site", Name: known.Name, Why: why, Remedy: try}}
	}
	encrypted := slices.ContainsFunc(st.Nodes, func(n api.SiteNode) bool { return n.DiskID != "" })
	switch {
	case known.Rekey.Open():
		return because("is replacing its own keys", "let that rekey end")
	case known.Key == "" || !known.Revoked.IsZero():
		return nil
	case known.HubKeys != p.Mark():
		return because("has not connected since the last step", "let it connect, or revoke it")
	case encrypted && p.Phase == hubapi.RekeySwitched && now.Sub(known.Renewed) < diskShareDelay:
		return because("its encrypted disks may not have a share for the new key yet", "wait 15 minutes")
	}
	return nil
}

// pendingSecrets lists the apps of the newest release for which the next push would be refused. Earlier releases need
// nothing, because retired keys open them.
func (f Fleet) pendingSecrets(ctx context.Context, newRing *secrets.Keyring) (all []hubapi.Pending, err error) {
	release, err := f.Newest(ctx)
	if err != nil || release == nil {
		return nil, err
	}
	bundles := history.BundlesOf(release)
	for _, app := range slices.Sorted(maps.Keys(bundles)) {
		for _, digest := range bundles[app] {
			opens, team, err := f.opens(newRing, wire.Digest(digest))
			if err != nil {
				return nil, fmt.Errorf("check the secrets of app %s in release %s: %w", app, release.Name, err)
			}
			if !opens {
				all = append(all, pendingApp(app, team, release.Name))
				break
			}
		}
	}
	return all, nil
}

func pendingApp(app, team, release string) hubapi.Pending {
	key, flag := "the new key", ""
	if team != "" {
		key, flag = "the new key of team "+team, " --team "+team
	}
	return hubapi.Pending{Kind: "app", Name: app, Why: "has a secret in " + release + " that " + key + " cannot decrypt",
		Remedy: "encrypt its secrets again with `atoll fleet secret encrypt" + flag + "` or `sops updatekeys`, and push"}
}

// opens reports whether the hub's ring opens a bundle's secrets. If not, team is the bundle's.
func (f Fleet) opens(ring *secrets.Keyring, digest wire.Digest) (opens bool, team string, err error) {
	data, err := f.Bundle(digest)
	if err != nil {
		return false, "", err
	}
	bundle, err := secrets.InBundle(data)
	if err != nil || bundle == nil {
		return true, "", err
	}
	ring = ring.ForTeam(bundle.Team)
	for _, document := range secrets.Documents(bundle) {
		if !secrets.IsEncrypted(document) {
			continue
		}
		if _, closed := ring.Open(document); closed != nil {
			return false, bundle.Team, nil //nolint:nilerr // that is the answer
		}
	}
	return true, "", nil
}

func each[T any](ctx context.Context, store *sites.Store, kind sites.Kind, visit func(T)) error {
	bodies, err := store.Objects(ctx, kind)
	for _, body := range bodies {
		var one T
		if err := json.Unmarshal(body, &one); err != nil {
			return fmt.Errorf("a %s is damaged: %w", kind, err)
		}
		visit(one)
	}
	return err
}
