// Package worker runs jobs in child processes, and kills a process that exceeds its limit of time or memory. Go can
// neither stop a goroutine nor bound what one allocates.
//
// A job and its result are Go values, which package graph copies. The functions and file systems in a job stay in the
// parent, and the worker calls them through its standard input and output.
package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrTooMuch matches every Exceeded.
var ErrTooMuch = errors.New("needs too much")

// Exceeded is the error of a job whose process was killed.
type Exceeded struct {
	Step   any // the last that the job reported, or nil
	Reason string
	Total  bool // Limits.Total was reached, so Step is not to blame
}

func (e *Exceeded) Error() string { return ErrTooMuch.Error() + " " + e.Reason }
func (e *Exceeded) Unwrap() error { return ErrTooMuch }

// Limits bound one job. Time does not count while the job waits for a function that takes a context, such as a download.
type Limits struct {
	MemoryBytes int64
	Step, Total time.Duration
}

const idleFor = 30 * time.Second

// Pool starts a process for each concurrent job, and reuses idle ones.
type Pool struct {
	Command []string // starts a process that calls Serve
	Types   []any    // samples of what interfaces hold in jobs, steps and results
	Keep    int      // how many processes stay however long they are idle

	mu   sync.Mutex
	idle []*process
	trim *time.Timer
}

// Run returns the result of a job. The end of ctx kills the process. Errors: *Exceeded, and those of the job.
func (p *Pool) Run(ctx context.Context, job any, limits Limits) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	child, err := p.take()
	if err != nil {
		return nil, fmt.Errorf("start a process for rendering: %w", err)
	}
	answer, err := child.run(ctx, job, limits)
	if err != nil {
		child.kill()
		return nil, err
	}
	p.put(child)
	return answer.result, answer.err
}

func (p *Pool) take() (*process, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > 0 {
		child := p.idle[len(p.idle)-1]
		p.idle = p.idle[:len(p.idle)-1]
		select {
		case <-child.exited:
			child.kill()
		default:
			return child, nil
		}
	}
	return start(p.Command, p.Types)
}

func (p *Pool) put(child *process) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, child)
	if len(p.idle) > p.Keep {
		if p.trim != nil {
			p.trim.Stop()
		}
		p.trim = time.AfterFunc(idleFor, func() { p.shrink(p.Keep) })
	}
}

// Close ends the idle processes.
func (p *Pool) Close() { p.shrink(0) }

func (p *Pool) shrink(keep int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.idle) > keep {
		p.idle[0].kill()
		p.idle = p.idle[1:]
	}
}
