package release

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/release/catalog"
	"github.com/atollhq/atoll/fleet/hub/release/desired"
	"github.com/atollhq/atoll/fleet/hub/release/residency"
	"github.com/atollhq/atoll/fleet/hub/rollout/assignment"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/internal/cohort"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
)

// Publish releases a commit that was just accepted, and reports the result to out. After a failure, Run retries.
func (p *Publisher) Publish(ctx context.Context, sourceName, commit string, out io.Writer) error {
	tx := p.cfg.Desired.Lock()
	defer tx.Unlock()
	src, err := p.cfg.Objects.Source(ctx, sourceName)
	if err != nil {
		return err
	}
	if p.isReleased(src, commit) { // Run saw the commit first
		if p.byTeam == teamOf(sourceName) {
			fmt.Fprint(out, p.rolloutNames)
		}
		fmt.Fprintf(out, "Release %s\n", p.newest)
		return nil
	}
	if !p.cfg.Leads() {
		fmt.Fprintf(out, "Not released here: another hub leads now, and releases it\n")
		return nil
	}
	// A newer push may have been accepted in the meantime. Its own call releases it.
	if head, err := p.cfg.Repositories.Head(src); err == nil && head != commit {
		fmt.Fprintf(out, "Not released: the branch has moved on to %s\n", prose.ShortCommit(head))
		return nil
	}
	if err := p.publish(ctx, tx, src, commit); err != nil {
		p.SitesChanged()
		fmt.Fprintf(out, "The commit is accepted, but not released yet: %v\nThe hub goes on trying.\n", err)
		return err
	}
	fmt.Fprintf(out, "%sRelease %s\n", p.rolloutNames, p.newest)
	if sourceName == objects.DefaultSource && len(p.commits) > 0 {
		p.Wake() // the source of a new team may have a head already
	}
	return nil
}

// publish renders a commit and creates its release and rollouts. Once the Release object exists, reconcile repeats any
// later step that fails.
func (p *Publisher) publish(ctx context.Context, tx *desired.Tx, src *api.Source, commit string) error {
	short := prose.ShortCommit(commit)
	p.unreleased.Delete(src.Name)
	if err := p.cfg.Room(); err != nil {
		err = fmt.Errorf("commit %s waits: %w", short, err)
		p.unreleased.Store(src.Name, "not released: "+err.Error())
		return err
	}
	signer, err := p.cfg.Repositories.Signer(ctx, src, commit)
	if err != nil {
		return err
	}
	user, err := p.pusher(ctx, src.Name, commit)
	if err != nil {
		return err
	}
	checked := p.takeChecked(src.Name, commit)
	if checked.fleet == nil || checked.change.path != source.PathOf(src) {
		checked = checkedCommit{}
		if checked.change, checked.fleet, err = p.loadCommit(ctx, src, commit); err != nil {
			return err
		}
	}
	if team := checked.change.team; team != "" {
		if err := p.checkGuardApproved(ctx, team); err != nil {
			return err
		}
	}
	fleet := checked.fleet
	if err := p.checkRestored(ctx, checked.change, fleet); err != nil {
		return err
	}
	if err := p.declareSites(ctx, fleet); err != nil {
		return err
	}
	rendered, cohorts, images := checked.rendered, checked.cohorts, checked.images
	if rendered == nil {
		images = p.cfg.Pins.Draft(p.newest)
		if cohorts, err = cohort.Read(ctx, p.cfg.Objects); err != nil {
			return err
		}
		if rendered, err = p.renderCommit(ctx, checked.change, fleet, cohorts, images); err != nil {
			return fmt.Errorf("render commit %s: %w", short, err)
		}
	}
	rel, err := p.releaseObject(ctx, src, checked.change, user, fleet, rendered)
	if err != nil {
		return err
	}
	rel.Spec.SignedBy = signer
	rel.Spec.Ancestors, err = p.cfg.Repositories.Ancestors(src, p.released(src.Name), commit)
	if err != nil {
		return err
	}
	if err := residency.Record(ctx, p.cfg.Sites, fleet); err != nil {
		return err
	}
	if err := p.create(ctx, rel, cohorts, images); err != nil {
		return err
	}
	if err := p.cfg.Catalog.Add(ctx, rel); err != nil {
		p.cfg.Log.Warn("a release is not in the stored index until the next start", "release", rel.Name, "err", err)
	}
	p.setNewest(rel)
	p.RecountCohorts()
	if err := p.cfg.Catalog.RecordBundles(ctx, rel.Name, rendered); err != nil { // the next rendering records them
		p.cfg.Log.Warn("what a release consists of is not noted", "release", rel.Name, "err", err)
	}
	p.published.Add(1)
	p.cfg.Audit("release", user, "release", rel.Name, "source", src.Name, "commit", commit, "apps", len(rel.Spec.Apps), "sites", len(rendered.Sites))
	p.cfg.Log.Info("release made", "release", rel.Name, "commit", short, "apps", len(rel.Spec.Apps), "sites", len(rendered.Sites))
	if err := p.writeApps(ctx, rel, fleet); err != nil {
		p.cfg.Log.Warn("objects of apps are behind", "release", rel.Name, "err", err)
	}
	return p.createRollouts(ctx, tx, fleet, rendered)
}

func (p *Publisher) loadCommit(ctx context.Context, src *api.Source, commit string) (*change, *repo.Fleet, error) {
	tree, err := p.cfg.Repositories.Tree(ctx, src, commit)
	if err == nil {
		tree, err = source.Within(tree, source.PathOf(src))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open commit %s: %w", prose.ShortCommit(commit), err)
	}
	c, err := p.newChange(ctx, src.Name, commit, tree, p.newest)
	if err != nil {
		return nil, nil, err
	}
	fleet, findings := c.load(ctx, p.cfg.Strict.Workers)
	if err := findings.Err(); err != nil {
		return nil, nil, fmt.Errorf("read commit %s: %w", prose.ShortCommit(commit), err)
	}
	_, err = p.keepOwnSites(ctx, fleet)
	return c, fleet, err
}

// renderCommit renders a commit for all sites and stores its bundles.
func (p *Publisher) renderCommit(ctx context.Context, c *change, fleet *repo.Fleet, cohorts cohort.Set, images *pins.Draft) (*render.Result, error) {
	targets, err := p.cfg.Catalog.Targets(ctx, nil)
	if err != nil {
		return nil, err
	}
	renderer := p.cfg.Accepted
	renderer.Cohorts, renderer.Images = cohorts.Of, images
	// An archive is not pushed, so nothing has checked it yet. A team's head may be from before the team was declared, or
	// have been checked beside other commits than the newest release has. A push has checked another directory if spec.path
	// has changed since.
	if source.IsArchive(c.commit) || c.team != "" || c.path != p.releasedPath(sourceOf(c.team)) {
		renderer.Accepted, renderer.Secrets = false, p.cfg.Strict.Secrets
		renderer.NewlyOutside = p.newlyOutside(ctx, p.newest)
		if c.team != "" {
			renderer.Shared = p.isShared(ctx)
		}
	}
	rendered, findings := p.render(ctx, c, fleet, renderer, targets, render.Index{Bundle: p.cfg.Blobs.Read})
	if err := findings.Err(); err != nil {
		return nil, err
	}
	if err := p.cfg.Catalog.StoreBundles(rendered); err != nil {
		return nil, err
	}
	return rendered, catalog.MissingApps(rendered)
}

// create numbers a release and creates its object. The counter follows the object, so that a failed attempt uses up no
// number. Numbers that are taken are skipped: after a crash or a restore, the counter is behind the Release objects.
func (p *Publisher) create(ctx context.Context, rel *api.Release, cohorts cohort.Set, images *pins.Draft) error {
	last, err := p.cfg.Sites.LastRelease(ctx)
	if err != nil {
		return err
	}
	for number := last + 1; ; number++ {
		rel.Name, rel.Spec.Number = assignment.ReleaseName(number), number
		switch _, err := p.cfg.Objects.Resource(objects.Releases).Get(ctx, rel.Name, metav1.GetOptions{}); {
		case err == nil: // its records must not be replaced
			p.cfg.Log.Warn("the number of a release is taken", "release", rel.Name)
			continue
		case !apierrors.IsNotFound(err):
			return fmt.Errorf("look for release %s: %w", rel.Name, err)
		}
		break
	}
	if err := p.cfg.Catalog.RecordCohorts(ctx, rel.Name, cohorts); err != nil {
		return err
	}
	if err := images.Record(ctx, rel.Name); err != nil {
		return err
	}
	if err := p.cfg.Objects.Create(ctx, objects.Releases, rel); err != nil {
		return fmt.Errorf("make release %s: %w", rel.Name, err)
	}
	if err := p.cfg.Sites.SkipReleases(ctx, rel.Spec.Number); err != nil {
		p.cfg.Log.Warn("the counter of releases is behind", "release", rel.Name, "err", err)
	}
	return nil
}

// releaseObject also composes the commit, if the fleet has teams.
func (p *Publisher) releaseObject(ctx context.Context, src *api.Source, c *change, user string, fleet *repo.Fleet, rendered *render.Result) (*api.Release, error) {
	commit, parts, err := p.compose(ctx, c, fleet, src)
	if err != nil {
		return nil, err
	}
	pushed := source.Part{Source: src.Name, Hash: commit, Path: c.path}
	if len(parts) > 0 {
		pushed = c.pushed(parts)
	} else if pushed.Commit, err = p.cfg.Repositories.Describe(src, commit); err != nil {
		return nil, fmt.Errorf("read commit %s: %w", prose.ShortCommit(commit), err)
	}
	title, _, _ := strings.Cut(strings.TrimSpace(pushed.Message), "\n")
	rel := &api.Release{
		TypeMeta: metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Release"},
		Spec: api.ReleaseSpec{
			Source: objects.DefaultSource, Commit: commit, ShortCommit: prose.ShortCommit(pushed.Hash), Ref: source.BranchRef(src),
			Author: prose.Truncate(pushed.Author, 500), Title: prose.Truncate(title, 500),
			Message: prose.Truncate(pushed.Message, 16000), PushedBy: prose.Truncate(user, 500),
			CommittedAt: &metav1.Time{Time: pushed.When.UTC().Truncate(time.Second)}, Apps: variants(fleet, rendered),
		},
	}
	if c.parts == nil { // a region's source has no path
		rel.Annotations = source.PathAnnotations(append(parts, pushed)...)
	}
	for _, part := range parts {
		rel.Spec.Commits = append(rel.Spec.Commits, api.SourceCommit{Source: part.Source, Commit: part.Hash})
	}
	if team := teamOf(pushed.Source); team != "" {
		rel.Labels = map[string]string{api.LabelTeam: team}
	}
	return rel, nil
}

// variants lists a release's apps and their bundles, in the fleet's order.
func variants(fleet *repo.Fleet, rendered *render.Result) []api.ReleaseApp {
	var out []api.ReleaseApp
	for _, app := range fleet.Apps {
		one := api.ReleaseApp{Name: app.Name, Team: app.TeamName()}
		for _, v := range rendered.Variants {
			if v.App == app.Name {
				one.Variants = append(one.Variants, api.Variant{Digest: string(v.Digest), SizeBytes: v.Size, Sites: v.Sites})
			}
		}
		out = append(out, one)
	}
	return out
}
