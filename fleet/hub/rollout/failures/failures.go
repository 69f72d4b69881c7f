// Package failures serves why a rollout has failed: the causes with their sites, the images, and the log lines.
//
// Package rolloutctl records the failures. The log lines stay at the sites, and are fetched as the user who asks.
package failures

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/access/auth"
	"github.com/atollhq/atoll/fleet/hub/images/siteimages"
	"github.com/atollhq/atoll/fleet/hub/regions/parent"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/rollout/rolloutstore"
	"github.com/atollhq/atoll/fleet/hub/route"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/remedy"
)

// pathOfCommit is where a parent reads a region's failures. Hubs name and split their rollouts differently, so the
// parent asks by commit.
const pathOfCommit = "/v1/rollouts/failures"

// Service answers on the leader, except for logs.
type Service struct {
	Sites   *sites.Store
	Store   *rolloutstore.Store
	Catalog *catalog.Catalog
	Images  *siteimages.Index
	Ledger  func() *assignment.Ledger
	Regions func(ctx context.Context, path string) []parent.RegionAnswer
	Gate    *auth.Gate
}

func ofRollout[T any](s *Service, next func(*http.Request, user.Info, *assignment.Rollout) (T, error)) route.Func[T] {
	return func(r *http.Request, who user.Info) (none T, _ error) {
		name := r.PathValue("name")
		scope := s.Gate.Scope(who)
		if known := s.Ledger().Resolve(name); known != nil && scope.SeesTeam(known.Team) {
			return next(r, who, known)
		}
		var stored *assignment.Rollout // the controller may not have loaded it yet
		var err error
		if wire.ValidName(name) {
			stored, err = s.Store.Get(r.Context(), name)
		}
		switch {
		case err != nil:
			return none, err
		case stored == nil || !scope.SeesTeam(stored.Team):
			return none, route.Fail(http.StatusNotFound, remedy.Wrap(fmt.Errorf("the hub has made no rollout %q", name), "see atoll fleet rollout list"))
		default:
			return next(r, who, stored)
		}
	}
}

// visibleFailures keeps the failures at the user's sites. In a team's own rollout it also keeps those at the team's
// sites, without the message of a failure that no app of the rollout explains.
func (s *Service) visibleFailures(who user.Info, of *assignment.Rollout, all []assignment.Failure) (kept []assignment.Failure) {
	scope, visible := s.Gate.Scope(who), s.Gate.VisibleSites(who)
	for _, f := range all {
		if !visible(f.Site) {
			if site, ok := s.Sites.Remembered(f.Site); !scope.InTeam(of.Team) || !ok || !scope.SeesSite(site.Labels) {
				continue
			}
			if !slices.Contains(of.Spec.Apps, f.App) {
				f = assignment.Failure{Site: f.Site, Outcome: f.Outcome, At: f.At, Undo: f.Undo, Message: outsideTeam}
			}
		}
		kept = append(kept, f)
	}
	return kept
}

const outsideTeam = "the site has failed, and none of the rollout's apps reports why; the platform team can see the cause"

func (s *Service) seesAll(who user.Info) bool {
	scope := s.Gate.Scope(who)
	return !scope.Bounded() || scope.Everywhere(access.View)
}

func (s *Service) serveFailures(r *http.Request, who user.Info, of *assignment.Rollout) (*hubapi.RolloutFailures, error) {
	stored, err := s.Store.Failures(r.Context(), of.Name)
	if err != nil {
		return nil, err
	}
	out := hubapi.RolloutFailures{Warnings: s.addRegions(r.Context(), &stored, of)}
	recorded := len(stored.Items)
	stored.Items = s.visibleFailures(who, of, stored.Items)
	out.Groups = group(stored.Items, func(name string) bool {
		site, ok := s.Sites.Remembered(name)
		return ok && site.Status.Phase == api.PhaseConnected
	})
	if len(stored.Items) < recorded { // the rollout's counts show that to every user
		out.Warnings = append(out.Warnings, "failures at sites outside your grants are not shown")
	}
	if stored.Full {
		out.Warnings = append(out.Warnings, "the hub has recorded only the first failures; `atoll fleet app show APP` lists all present ones")
	}
	if recorded == 0 && of.Status.Failures > 0 && len(out.Warnings) == 0 {
		out.Warnings = []string{"the hub has no record of this rollout's failures; `atoll fleet app show APP` lists the present ones"}
	}
	return &out, nil
}

func (s *Service) addRegions(ctx context.Context, to *rolloutstore.Failures, of *assignment.Rollout) (warnings []string) {
	query := url.Values{"commit": {s.Catalog.Get(of.Spec.Release).Commit}, "rollout": {of.Name}}
	for _, answer := range s.Regions(ctx, pathOfCommit+"?"+query.Encode()) {
		var there rolloutstore.Failures
		if err := answer.Decode(&there); err != nil {
			warnings = append(warnings, fmt.Sprintf("failures in region %s are missing (%v); look at that region's own hub", answer.Region, err))
			continue
		}
		to.Full = to.Full || there.Full
		for _, f := range there.Items {
			if f.Message = wire.OneLine(f.Message); answer.Has(f.Site) && (f.App == "" || (wire.ValidName(f.App) && of.Brought(f.App))) {
				to.Items = append(to.Items, f)
			}
		}
	}
	return warnings
}

// serveCommit sends the failures of all rollouts of a commit, ungrouped.
func (s *Service) serveCommit(r *http.Request, who user.Info) (*rolloutstore.Failures, error) {
	var out rolloutstore.Failures
	commit, visible := r.URL.Query().Get("commit"), s.Gate.VisibleSites(who)
	for _, one := range s.Ledger().Rollouts {
		wanted := commit != "" && s.Catalog.Get(one.Spec.Release).Commit == commit
		if parent := r.URL.Query().Get("rollout"); parent != "" && one.Parent() != "" {
			wanted = one.Parent() == parent // the region may have skipped the commit
		}
		if !wanted {
			continue
		}
		stored, err := s.Store.Failures(r.Context(), one.Name)
		if err != nil {
			return nil, err
		}
		out.Full = out.Full || stored.Full
		out.Items = append(out.Items, slices.DeleteFunc(stored.Items, func(f assignment.Failure) bool { return !visible(f.Site) })...)
	}
	return &out, nil
}

// serveImages compares a rollout's images with those of the release that was approved before. A user who is limited to
// some sites gets none, because the variants of other sites are among them. A team gets those of its own rollouts.
func (s *Service) serveImages(r *http.Request, who user.Info, of *assignment.Rollout) ([]hubapi.AppImageChange, error) {
	var changes []hubapi.AppImageChange
	var err error
	if s.seesAll(who) || s.Gate.Scope(who).InTeam(of.Team) {
		changes, err = s.imageChanges(r.Context(), of)
	}
	return changes, err
}

func (s *Service) imageChanges(ctx context.Context, of *assignment.Rollout) (changes []hubapi.AppImageChange, err error) {
	read, images := s.Catalog.BundlesReader(ctx), s.Images.Reader()
	before, err := read(of.Previous)
	if err != nil {
		return nil, err
	}
	after, err := read(of.Spec.Release)
	if err != nil {
		return nil, err
	}
	for _, app := range slices.Sorted(maps.Keys(after)) {
		if !of.Brought(app) || before.Has(app, after[app]) {
			continue
		}
		was, wasErr := images.Written(before[app]...)
		is, isErr := images.Written(after[app]...)
		if change := siteimages.Compare(was, is); wasErr == nil && isErr == nil && len(change.After) > 0 { // old bundles are collected
			changes = append(changes, hubapi.AppImageChange{App: app, ImageChange: change})
		}
	}
	return changes, nil
}
