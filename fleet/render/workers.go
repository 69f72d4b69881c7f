package render

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/worker"
)

// Defaults of Limits.
const (
	DefaultMemoryBytes = 2 << 30
	DefaultStepTime    = time.Minute
)

const (
	bytesPerSite = 16 << 10
	timePerSite  = time.Millisecond
	stepsInAll   = 10
	jobsPerQueue = 3
)

// Limits bound the work on one commit. Both grow with the number of sites, and zero means the default.
type Limits struct {
	MemoryBytes int64
	// StepTime is for one step, such as building a variant or checking an object. All steps may take ten times as long.
	StepTime time.Duration
}

// Workers are the processes in which a Renderer reads, renders and checks commits. A process that exceeds the limits is
// killed, whichever code is running. Keys, credentials and downloads stay with the caller.
type Workers struct {
	pool     worker.Pool
	limits   Limits
	runaways runaways
	// The queues bound the memory of all workers. Teams cannot fill the platform's, and no new commit that of the releases.
	teams, platform, released chan struct{}
	unpacking                 chan struct{}
}

// NewWorkers starts nothing yet. command must start the same binary, and make it call Serve.
func NewWorkers(command []string, limits Limits) *Workers {
	queue := func() chan struct{} { return make(chan struct{}, jobsPerQueue) }
	return &Workers{
		pool:   worker.Pool{Command: command, Types: copiedTypes(), Keep: 1}, // a start costs more than a small push
		limits: Limits{cmp.Or(limits.MemoryBytes, DefaultMemoryBytes), cmp.Or(limits.StepTime, DefaultStepTime)},
		teams:  queue(), platform: queue(), released: queue(), unpacking: queue(),
	}
}

// Close ends the idle processes. The others end with the contexts of their calls.
func (ws *Workers) Close() {
	if ws != nil {
		ws.pool.Close()
	}
}

// Load is repo.LoadWithTeams for a new commit of a team, or of the platform for "". Nil Workers load in this process.
func (ws *Workers) Load(ctx context.Context, team, commit string, files fs.FS, filesOf func(team string) fs.FS) (*repo.Fleet, repo.Findings) {
	if ws == nil {
		return repo.LoadWithTeams(files, filesOf)
	}
	input := func() string {
		if commit == "" {
			return ""
		}
		return "load " + team + " " + commit
	}
	if known := ws.runaways.ofJob(input); known != nil {
		return nil, known
	}
	result, err := ws.run(ctx, ws.queueOf(team), loadJob{files, filesOf}, 0)
	if err != nil {
		return nil, ws.failed(err, input)
	}
	return result.fleet, result.findings
}

// render is Renderer.RenderChange, or Renderer.Render without a change.
func (ws *Workers) render(ctx context.Context, r *Renderer, fleet *repo.Fleet, c *Change, sites []Site, previous Index) (*Result, repo.Findings) {
	input := func() string { return r.describeInput(fleet, sites) }
	if known := ws.runaways.ofJob(input); known != nil {
		return nil, known
	}
	queue := ws.platform
	if r.Accepted {
		queue = ws.released
	} else if c != nil {
		queue = ws.queueOf(c.Team)
	}
	job := newRenderJob(ctx, r, fleet, c, sites, previous)
	job.skip = ws.runaways.ofVariants(r.commitOf)
	for {
		result, err := ws.run(ctx, queue, job, max(len(sites), len(fleet.Sites)))
		if err == nil {
			return result.rendered, result.findings
		}
		culprit, _ := blame(err)
		if culprit.app == "" {
			return nil, ws.failed(err, input)
		}
		// A released variant is in the way of nothing else.
		ws.runaways.add(r.commitOf(culprit.team), culprit, stepsInAll*ws.limits.StepTime)
		job.skip = append(job.skip, culprit)
	}
}

func (ws *Workers) queueOf(team string) chan struct{} {
	if team == "" {
		return ws.platform
	}
	return ws.teams
}

func (ws *Workers) run(ctx context.Context, queue chan struct{}, job any, sites int) (jobResult, error) {
	select {
	case queue <- struct{}{}:
		defer func() { <-queue }()
	case <-ctx.Done():
		return jobResult{}, ctx.Err()
	}
	step := ws.limits.StepTime + (time.Duration(sites) * timePerSite).Truncate(time.Second)
	answer, err := ws.pool.Run(ctx, job, worker.Limits{
		MemoryBytes: ws.limits.MemoryBytes + int64(sites)*bytesPerSite, Step: step, Total: stepsInAll * step,
	})
	result, _ := answer.(jobResult)
	return result, err
}

// failed reports the error of a job, and remembers an input that exceeds a limit.
func (ws *Workers) failed(err error, input func() string) repo.Findings {
	culprit, exceeded := blame(err)
	if exceeded {
		ws.runaways.add(input(), culprit, stepsInAll*ws.limits.StepTime)
	}
	return repo.Findings{culprit.Finding}
}

// blame returns the activity that a job's error belongs to, with its finding completed.
func blame(err error) (a activity, exceeded bool) {
	limit, exceeded := errors.AsType[*worker.Exceeded](err)
	if !exceeded {
		return activity{Finding: repo.Finding{File: ".", Text: "not rendered: " + err.Error(), Try: "push again"}}, false
	}
	a, known := limit.Step.(activity)
	if !known || limit.Total {
		a = activity{Finding: repo.Finding{File: ".", Text: "the commit", Try: "look for very large files or variables, and for many overlays"}}
	}
	a.Text += " " + limit.Error()
	a.Try += "; the hub's --render-timeout and --render-memory set the limits"
	return a, true
}
