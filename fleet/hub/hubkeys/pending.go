package hubkeys

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/prose"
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
	// Variables returns the secret variables of the newest release that some keys cannot decrypt. It may be nil.
	Variables func(context.Context, *secrets.Keyring) (repo.Findings, error)
}

// pending lists the sites that lack the keys of the plan's phase. After a forced finish, those are left behind.
// The rest can only be put right between the switch and the finish.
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
	files, variableErr := f.pendingVariables(ctx, newRing)
	return slices.Concat(all, apps, files), errors.Join(regionErr, tokenErr, waitingErr, secretErr, variableErr)
}

// pendingVariables lists the files of secret variables for which the next push would be refused.
func (f Fleet) pendingVariables(ctx context.Context, newRing *secrets.Keyring) (all []hubapi.Pending, err error) {
	if f.Variables == nil {
		return nil, nil
	}
	findings, err := f.Variables(ctx, newRing)
	for _, finding := range findings {
		all = append(all, hubapi.Pending{Kind: "file", Name: finding.File, Why: "has values that the new key cannot decrypt",
			Remedy: "set new values with `atoll fleet secret import`, or keep them with `atoll fleet secret reencrypt`; then push"})
	}
	return slices.Compact(all), err
}

// pendingSite returns why a site needs the old keys, or nothing.
func pendingSite(known enrol.Site, st *api.SiteStatus, p *Plan, now time.Time) []hubapi.Pending {
	because := func(why, try string) []hubapi.Pending {
		return []hubapi.Pending{{Kind: "site", Name: known.Name, Why: why, Remedy: try}}
	}
	encrypted := slices.ContainsFunc(st.Nodes, func(n api.SiteNode) bool { return n.DiskID != "" })
	switch {
	case p.Phase == hubapi.RekeyFinished && known.Key != "" && known.Revoked.IsZero() && known.HubKeys != p.Mark():
		return because("has not connected with the new keys", "approve it if it waits; if it cannot connect, run "+
			"`atoll fleet site revoke --keep-token SITE`, and give its nodes the new CA and a new token")
	case p.Phase == hubapi.RekeyFinished:
		return nil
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
	bundles := assignment.BundlesOf(release)
	for _, app := range slices.Sorted(maps.Keys(bundles)) {
		var stale []string
		var team string
		for _, digest := range bundles[app] {
			names, bundleTeam, err := f.staleSecrets(newRing, wire.Digest(digest))
			if err != nil {
				return nil, fmt.Errorf("check the secrets of app %s in release %s: %w", app, release.Name, err)
			}
			stale, team = append(stale, names...), cmp.Or(team, bundleTeam)
		}
		if slices.Sort(stale); len(stale) > 0 {
			all = append(all, pendingApp(app, team, release.Name, slices.Compact(stale)))
		}
	}
	return all, nil
}

// pendingApp asks for `sops rotate` because updatekeys keeps a file's data key, which the old age key still decrypts
// from the Git history.
func pendingApp(app, team, release string, stale []string) hubapi.Pending {
	key, flag := "the new key", ""
	if team != "" {
		key, flag = "the new key of team "+team, " --team "+team
	}
	return hubapi.Pending{Kind: "app", Name: app, Why: key + " cannot decrypt " + prose.Some(stale, 5) + " in " + release,
		Remedy: "write each secret anew in clear text and run `atoll fleet secret encrypt" + flag + "`, or replace the hub's key in " +
			".sops.yaml and run `sops updatekeys` and `sops rotate -i`; then push"}
}

// staleSecrets names the encrypted documents of a bundle that ring cannot decrypt, and the bundle's team.
func (f Fleet) staleSecrets(ring *secrets.Keyring, digest wire.Digest) (names []string, team string, err error) {
	data, err := f.Bundle(digest)
	if err != nil {
		return nil, "", err
	}
	bundle, err := secrets.InBundle(data)
	if err != nil || bundle == nil {
		return nil, "", err
	}
	ring = ring.ForTeam(bundle.Team)
	for i, document := range secrets.Documents(bundle) {
		if !secrets.IsEncrypted(document) {
			continue
		}
		if _, closed := ring.Open(document); closed == nil {
			continue
		}
		name := "its Helm values"
		if object := (unstructured.Unstructured{Object: document}); i < len(bundle.Objects)+len(bundle.Hooks) {
			name = object.GetKind() + " " + object.GetName()
		}
		names = append(names, name)
	}
	return names, bundle.Team, nil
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
