package render

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/atollhq/atoll/fleet/render/archive"
	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/helm/chartdeps"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// Remote fetches and keeps the charts, kustomize bases and files that fleet.lock pins.
type Remote = *fetch.Fetcher

// LockFile is the path of the lock in a fleet repository.
const LockFile = lockfile.Name

// ForWorkstation returns a Renderer that fetches with the user's own credentials into the user's cache directory.
// With offline set it reads that cache and makes no request.
func ForWorkstation(offline bool) *Renderer {
	cfg := fetch.Workstation()
	cfg.Offline = offline
	r := &Renderer{Remote: fetch.New(cfg)}
	r.Archives = archive.New(cfg.Dir, r.Remote.Client(), archive.Limits{}).Fetch
	if cfg.Dir == "" {
		r.Archives = func(context.Context, string, string) (fs.FS, error) { return nil, fetch.NoCache() }
	}
	return r
}

// pinned returns the sources that a repository's lock allows.
func (r *Renderer) pinned(files fs.FS) *fetch.Session {
	return fetch.Pinned(r.Remote, sync.OnceValues(func() (lockfile.Lock, error) { return readLock(files) }))
}

// readLock returns an empty lock for a repository that has none.
func readLock(files fs.FS) (lockfile.Lock, error) {
	var lock lockfile.Lock
	data, err := repo.ReadFile(files, LockFile)
	if p := textfile.Pointer(data); p != nil {
		return lock, p.Err(LockFile)
	}
	if err == nil {
		lock, err = lockfile.Parse(textfile.Decode(data))
	}
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist):
		return lock, nil
	case errors.Is(err, lockfile.ErrNewer):
		return lock, remedy.Wrap(fmt.Errorf("%s %w", LockFile, err), "upgrade atoll")
	}
	return lock, remedy.Wrap(fmt.Errorf("%s: %w", LockFile, err),
		"restore it from Git (after a merge conflict, either side will do), then run `atoll fleet lock`")
}

// assembleChart points the variant at a chart that has all of its dependencies in charts/.
func assembleChart(ctx context.Context, v *variant, sources *fetch.Session) repo.Findings {
	c := v.app.Chart
	for _, o := range v.applied() {
		c = cmp.Or(o.Chart, c)
	}
	if c != nil {
		chart, err := sources.Chart(ctx, lockfile.ChartRef{Repository: c.Repository, Name: c.Name, Version: c.Version})
		if err != nil {
			return repo.Findings{{File: v.app.File, Line: c.Line, Key: "chart", Text: err.Error(), Try: remedy.Of(err)}}
		}
		v.files, v.path = chartdeps.Unpack(c.Name, chart)
	}
	files, findings := chartdeps.Complete(ctx, v.files, v.path, sources)
	if len(findings) == 0 {
		v.files = files
	}
	return findings
}

// PinChange says what locking did to one pin.
type PinChange = lockfile.Change

// Locked is the result of Renderer.Lock.
type Locked struct {
	Content []byte      // of fleet.lock
	Pins    []PinChange // of the old lock and the new one
}

// Lock pins everything that a repository names by reference, in every overlay, and fetches it. Pins in the
// repository's current lock are kept unless update is set; pins that nothing uses are dropped.
func (r *Renderer) Lock(ctx context.Context, files fs.FS, update bool) (*Locked, repo.Findings) {
	fleet, findings := repo.LoadWithTeams(files, func(string) fs.FS { return nil })
	if len(findings) > 0 {
		return nil, findings
	}
	return r.lock(ctx, fleet, files, update)
}

// LockTeam is Lock for a team's repository.
func (r *Renderer) LockTeam(ctx context.Context, files fs.FS, team string, update bool) (*Locked, repo.Findings) {
	fleet, findings := repo.LoadTeam(files, team)
	if len(findings) > 0 {
		return nil, findings
	}
	locked, findings := r.lock(ctx, fleet, files, update)
	owner := &repo.Team{}
	owner.Name = team
	for i := range findings {
		findings[i].Try = forTeam(owner, findings[i].Try)
	}
	return locked, findings
}

func (r *Renderer) lock(ctx context.Context, fleet *repo.Fleet, files fs.FS, update bool) (_ *Locked, findings repo.Findings) {
	old, err := readLock(files)
	if err != nil && (!update || errors.Is(err, lockfile.ErrNewer)) {
		return nil, repo.Findings{{File: LockFile, Text: err.Error(), Try: remedy.Of(err)}}
	}
	kept := old
	if update {
		kept = lockfile.Lock{}
	}
	sources := fetch.Resolving(r.Remote, kept)
	for _, app := range fleet.Apps {
		findings = append(findings, r.resolveApp(ctx, fleet, app, sources)...)
	}
	if len(findings) > 0 {
		return nil, findings.Sorted()
	}
	content, err := sources.Used().Encode()
	if err != nil {
		return nil, repo.Findings{{File: LockFile, Text: err.Error()}}
	}
	return &Locked{content, lockfile.Changes(old, sources.Used())}, nil
}

// resolveApp takes the same steps as build, up to where the engine would run, so both see the same references.
func (r *Renderer) resolveApp(ctx context.Context, fleet *repo.Fleet, app *repo.App, sources *fetch.Session) repo.Findings {
	v := &variant{app: app}
	if findings := r.locate(ctx, fleet, v); len(findings) > 0 || app.Engine == repo.Raw {
		return findings
	}
	if app.Engine == repo.Helm {
		findings := assembleChart(ctx, v, sources)
		for i, o := range app.Overlays {
			if o.Chart != nil {
				findings = append(findings, assembleChart(ctx, &variant{app: app, overlays: []int{i}}, sources)...)
			}
		}
		return findings
	}
	_, findings := r.prepareKustomize(ctx, fleet, v, sources)
	for i := range app.Overlays { // a variant builds the path of one overlay at most
		v.overlays = []int{i}
		_, more := r.prepareKustomize(ctx, fleet, v, sources)
		findings = append(findings, more...)
	}
	return findings
}
