package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/images/pins"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/hub/source"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// change is a new commit of the platform or of one team. Everybody else's files come from the release that it builds on.
type change struct {
	team   string // "" for the platform
	commit string
	path   string // the directory of the commit that tree is
	tree   fs.FS

	base      *api.Release // the newest; nil if there is none
	baseTree  fs.FS        // nil unless base has teams
	baseParts source.Parts
	// parts are set if the commit is composed already, as a region gets it from its parent.
	parts source.Parts
}

func teamOf(sourceName string) string {
	if sourceName == objects.DefaultSource {
		return ""
	}
	return sourceName
}

func (p *Publisher) newChange(ctx context.Context, sourceName, commit string, tree fs.FS, newest string) (*change, error) {
	c := &change{team: teamOf(sourceName), commit: commit, tree: tree}
	src, err := p.cfg.Objects.Source(ctx, sourceName)
	if err == nil {
		c.path = source.PathOf(src)
	} else if !apierrors.IsNotFound(err) { // a plan needs no source
		return nil, err
	}
	if p.cfg.Regions.Own != "" {
		if c.team != "" {
			return nil, remedy.Wrap(errors.New("this hub is a region, and takes the teams' commits from its parent"), "push there")
		}
		if c.parts, err = source.ReadParts(tree); err != nil {
			return nil, err
		}
	}
	if newest != "" {
		if c.base, err = p.cfg.Objects.Release(ctx, newest); err != nil && !errors.Is(err, sites.ErrNotFound) {
			return nil, err
		}
	}
	if c.base != nil && len(c.base.Spec.Commits) > 0 {
		if c.baseTree, err = p.cfg.Catalog.Tree(ctx, c.base); err == nil {
			c.baseParts, err = source.ReadParts(c.baseTree)
		}
		if err != nil {
			return nil, err
		}
	}
	if c.team != "" && c.baseParts.Of(c.team).Source == "" {
		return nil, remedy.Wrap(fmt.Errorf("the fleet has no team %s", c.team), "ask the platform to add it under teams in %s", repo.FleetFile)
	}
	return c, nil
}

// load reads the fleet as it is with the change.
func (c *change) load(ctx context.Context, workers *render.Workers) (*repo.Fleet, repo.Findings) {
	platform := c.tree
	if c.team != "" {
		platform = c.baseTree
	}
	fleet, findings := workers.Load(ctx, c.team, c.commit, platform, func(team string) fs.FS {
		switch {
		case team == c.team:
			return c.tree
		case c.parts != nil:
			return repo.TeamFiles(c.tree, team)
		}
		return repo.TeamFiles(c.baseTree, team)
	})
	if fleet == nil || fleet.Of(c.team) == nil {
		return nil, findings
	}
	return fleet, findings
}

func (c *change) baseName() string {
	if c.base == nil {
		return ""
	}
	return c.base.Name
}

// differs reports whether an owner's commit is another than in the base.
func (c *change) differs(team string) bool {
	if c.parts == nil {
		return team == c.team
	}
	name := sourceOf(team)
	now, before := c.parts.Of(name), c.baseParts.Of(name)
	return now.Hash != before.Hash || now.Path != before.Path
}

// commitOf implements render.Renderer.Commit.
func (c *change) commitOf(team string) string {
	switch {
	case c.parts != nil:
		return c.parts.Of(sourceOf(team)).Hash
	case team == c.team:
		return c.commit
	}
	return c.baseParts.Of(sourceOf(team)).Hash
}

func sourceOf(team string) string {
	if team == "" {
		return objects.DefaultSource
	}
	return team
}

// render checks the change with own, and renders it for the whole fleet.
func (p *Publisher) render(ctx context.Context, c *change, fleet *repo.Fleet, own render.Renderer, targets []render.Site, previous render.Index) (*render.Result, repo.Findings) {
	own.Commit = c.commitOf
	if c.team == "" && own.Secrets != nil {
		if findings := checkSecretVariables(fleet, p.variables); len(findings) > 0 {
			return nil, findings
		}
	}
	if len(fleet.Teams) == 0 {
		return own.Render(ctx, fleet, targets, previous)
	}
	if c.team != "" && own.Secrets != nil {
		own.Secrets = p.cfg.Keys.ForTeam(c.team).Open
	}
	// The fetchers are own's, which for an untrusted plan have no credentials.
	as := render.Change{Team: c.team, Rest: render.Renderer{
		Accepted: true, Archives: own.Archives, Remote: own.Remote, Cohorts: own.Cohorts, Images: own.Images,
	}}
	if images, ok := own.Images.(*pins.Draft); ok {
		as.TrialImages = images.Draft(c.baseName())
	}
	unchanged := map[string]bool{} // apps
	if c.base != nil {
		for _, had := range c.base.Spec.Apps {
			if had.Team == c.team {
				as.Had = append(as.Had, had.Name)
			}
			unchanged[had.Name] = !c.differs(had.Team) &&
				slices.ContainsFunc(fleet.Apps, func(a *repo.App) bool { return a.Name == had.Name && a.TeamName() == had.Team })
		}
	}
	made, keys, err := p.cfg.Catalog.Made(ctx, c.baseName())
	if err != nil {
		return nil, repo.Findings{{File: ".", Text: err.Error(), Try: "push again"}}
	}
	as.Rest.Made = func(app, key string) ([]byte, error) {
		if !unchanged[app] {
			return nil, nil
		}
		return made(app, key)
	}
	as.Rest.MadeKeys = func(app string) []string {
		if !unchanged[app] {
			return nil
		}
		return keys(app)
	}
	result, findings := own.RenderChange(ctx, fleet, as, targets, previous)
	if result != nil && c.team != "" {
		clear(result.Missing) // variants of the platform's apps, for which only their own sites go on waiting
	} else if result != nil && c.baseTree != nil {
		before, err := p.cfg.Catalog.Fleet(ctx, c.baseName())
		if err != nil {
			return nil, repo.Findings{{File: ".", Text: err.Error(), Try: "push again"}}
		}
		result.Plan.Warnings = append(result.Plan.Warnings, revocations(before, fleet)...)
	}
	return result, findings
}

// compose returns the commit to release, and its parts if the fleet has teams or is in a directory.
func (p *Publisher) compose(ctx context.Context, c *change, fleet *repo.Fleet, src *api.Source) (string, source.Parts, error) {
	whole := c.path == "" || source.IsArchive(c.commit)
	if (len(fleet.Teams) == 0 && whole) || c.parts != nil {
		return c.commit, c.parts, nil
	}
	if source.IsArchive(c.commit) {
		return "", nil, repo.Findings{{File: ".", Text: "a fleet with teams needs Git repositories, and source " + src.Name + " is an archive",
			Try: "give the source the type Hosted or Git"}}
	}
	info, err := p.cfg.Repositories.Describe(src, c.commit)
	if err != nil {
		return "", nil, fmt.Errorf("read commit %s: %w", prose.ShortCommit(c.commit), err)
	}
	info.Author, info.Message, info.When = prose.Truncate(info.Author, 500), prose.Truncate(info.Message, 16000), info.When.UTC()
	names := []string{objects.DefaultSource}
	for _, t := range fleet.Teams {
		names = append(names, t.Name)
	}
	var parts source.Parts
	for _, name := range names {
		part := c.baseParts.Of(name)
		if part.Source = name; name == src.Name {
			part.Hash, part.Path, part.Commit = c.commit, c.path, info
		}
		parts = append(parts, part)
	}
	base := ""
	if c.base != nil {
		base = c.base.Spec.Commit
	}
	commit, err := p.cfg.Repositories.Compose(ctx, base, parts, src.Name)
	return commit, parts, err
}

// pushed returns the part that a release is about. A region may have skipped releases, and then has several new ones.
func (c *change) pushed(parts source.Parts) source.Part {
	i := slices.IndexFunc(parts, func(part source.Part) bool { return c.differs(teamOf(part.Source)) })
	return parts[max(i, 0)]
}
