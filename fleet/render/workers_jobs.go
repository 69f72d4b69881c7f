package render

import (
	"context"
	"io"
	"io/fs"
	"slices"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/lru"

	"github.com/atollhq/atoll/fleet/git"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/fleet/render/worker"
	"github.com/atollhq/atoll/fleet/secrets"
)

// Serve is the process behind Renderer.Workers and Renderer.Apart. It ends with in.
func Serve(in io.Reader, out io.Writer) error {
	sites, passed := new(repo.SiteCache), lru.New(maxPassedChecks)
	return worker.Serve(in, out, copiedTypes(), func(job any, s *worker.Session) (any, error) {
		switch j := job.(type) {
		case loadJob:
			return j.run(s, sites), nil
		case *renderJob:
			return j.run(s, passed), nil
		case unpack.Job:
			return nil, j.Run()
		}
		return job.(worker.JSONJob).Run(runEngine)
	})
}

// copiedTypes are all that an interface may hold in a job or its result.
func copiedTypes() []any {
	types := []any{loadJob{}, &renderJob{}, jobResult{}, activity{}, imageFuncs{}, &secrets.ValueError{}, labels.Everything(), labels.Nothing()}
	for _, view := range repo.FileViews() {
		types = append(types, view)
	}
	for _, job := range slices.Concat(archive.Jobs(), fetch.Jobs(), git.Jobs()) {
		types = append(types, job)
	}
	return types
}

type jobResult struct {
	fleet    *repo.Fleet
	rendered *Result
	findings repo.Findings
}

type loadJob struct {
	files   fs.FS
	filesOf func(team string) fs.FS
}

func (j loadJob) run(s *worker.Session, sites *repo.SiteCache) (result jobResult) {
	s.OnRead = func(name string) {
		s.SmallStep(activity{Finding: repo.Finding{File: name, Text: "reading the file", Try: "simplify its expressions, patterns and YAML aliases"}})
	}
	result.fleet, result.findings = sites.Load(j.files, j.filesOf)
	return result
}

// renderJob has the arguments of a rendering. Each call of a function in a job is a round trip to the parent, so tables
// replace the functions that are called for every site.
type renderJob struct {
	renderer, rest portableRenderer
	team           string // of the context
	fleet          *repo.Fleet
	change         *Change
	sites          []Site
	previous       portableIndex
	skip           []activity
}

func newRenderJob(ctx context.Context, r *Renderer, fleet *repo.Fleet, c *Change, sites []Site, previous Index) *renderJob {
	labelsBySite := make(map[string]map[string]string, len(sites))
	for i := range sites {
		labelsBySite[sites[i].Name] = sites[i].Labels
	}
	for _, declared := range fleet.Sites {
		labelsBySite[declared.Name] = declared.Labels
	}
	j := &renderJob{
		renderer: newPortableRenderer(*r, labelsBySite), team: team.From(ctx), fleet: fleet, sites: sites,
		previous: newPortableIndex(previous, fleet, labelsBySite),
	}
	if c != nil {
		j.change, j.rest = new(*c), newPortableRenderer(c.Rest, labelsBySite)
		j.change.Rest, j.change.TrialImages = Renderer{}, portableImages(c.TrialImages)
	}
	return j
}

func (j *renderJob) run(s *worker.Session, passed *lru.Cache) (result jobResult) {
	ctx, p := team.With(context.Background(), j.team), &progress{s, j.skip, passed}
	r, previous := j.renderer.restore(p), j.previous.restore()
	if j.change == nil {
		result.rendered, result.findings = r.Render(ctx, j.fleet, j.sites, previous)
		return result
	}
	j.change.Rest = j.rest.restore(p)
	result.rendered, result.findings = r.RenderChange(ctx, j.fleet, *j.change, j.sites, previous)
	return result
}
