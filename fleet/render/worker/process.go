package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	watchEvery  = 50 * time.Millisecond
	startWithin = time.Minute
)

// process is the parent's side of a worker.
type process struct {
	*conn
	cmd    *exec.Cmd
	stdout *os.File
	exited chan struct{}

	steps   atomic.Int64 // of the current job
	waiting atomic.Bool  // for a function that takes a context
}

func start(command []string, types []any) (*process, error) {
	cmd := exec.Command(command[0], command[1:]...)
	dieWithParent(cmd)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, childOut, err := os.Pipe() // Wait would close a StdoutPipe before the last step is read
	if err != nil {
		return nil, err
	}
	defer childOut.Close()
	cmd.Stdout = childOut
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	p := &process{conn: newConn(out, in, types), cmd: cmd, stdout: out, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState has the reason
		close(p.exited)
	}()
	return p, nil
}

// kill returns once the process has given back its memory.
func (p *process) kill() {
	_ = p.cmd.Process.Kill() // fails if the process has exited
	<-p.exited
	_ = p.stdout.Close()
}

// run leaves the process unusable after an error.
func (p *process) run(ctx context.Context, job any, limits Limits) (answer, error) {
	p.steps.Store(0)
	var killed error
	var watcher sync.WaitGroup
	done := make(chan struct{})
	watcher.Go(func() {
		killed = p.watch(ctx, done, limits)
		if killed != nil {
			p.kill()
		}
	})
	result, step, err := p.exchange(ctx, request{job, limits.MemoryBytes})
	close(done)
	watcher.Wait()
	if killed != nil {
		err = killed
	} else if errors.Is(err, errClosed) && p.steps.Load() > 0 { // the kernel or Go's runtime was faster than watch
		p.kill()
		err = &Exceeded{Reason: fmt.Sprintf("memory, or crashes: the process ended (%s)", p.cmd.ProcessState)}
	}
	if exceeded, ok := errors.AsType[*Exceeded](err); ok {
		exceeded.Step = step
	}
	return result, err
}

// watch returns a reason to kill the process, or nil when the job is done. It counts ticks and reads no clock, so that
// a machine that was paused blames no job.
func (p *process) watch(ctx context.Context, done <-chan struct{}, limits Limits) error {
	ticker := time.NewTicker(watchEvery)
	defer ticker.Stop()
	var inStep, total time.Duration
	var step int64
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
		if now := p.steps.Load(); now != step {
			step, inStep = now, 0
		}
		if !p.waiting.Load() {
			inStep, total = inStep+watchEvery, total+watchEvery
		}
		switch {
		case step == 0 && inStep > startWithin:
			return fmt.Errorf("the process for rendering has not answered within %s", startWithin)
		case step == 0:
			total = 0
		case privateBytes(p.cmd.Process.Pid) > limits.MemoryBytes:
			return &Exceeded{Reason: fmt.Sprintf("memory: more than %d MiB", limits.MemoryBytes>>20)}
		case inStep > limits.Step:
			return &Exceeded{Reason: fmt.Sprintf("time: more than %s", limits.Step)}
		case total > limits.Total:
			return &Exceeded{Reason: fmt.Sprintf("time: more than %s in all", limits.Total), Total: true}
		}
	}
}

// exchange sends a job, and serves the worker's calls until the answer comes.
func (p *process) exchange(ctx context.Context, r request) (result answer, step any, err error) {
	lent := &exports{ctx: ctx, types: p.codec.Types}
	p.codec.Export, p.codec.Import = lent.replace, lent.restore
	defer func() { p.codec.Export, p.codec.Import = nil, nil }() // an idle process must not keep a commit in memory
	err = p.send(toJob, reflect.ValueOf(r))
	for err == nil {
		var f frame
		f, err = p.receive()
		switch {
		case err != nil:
		case f.to == toAnswer:
			result, err = decode[answer](p.conn, f)
			return result, step, err
		case f.to == toStep:
			p.steps.Add(1)
			step, err = decode[any](p.conn, f)
		default:
			err = p.serveCall(lent, f)
		}
	}
	return result, step, err
}

func (p *process) serveCall(lent *exports, f frame) error {
	function := lent.function(f.to)
	if !function.IsValid() {
		return errProtocol
	}
	types := slices.Collect(function.Type().Ins())
	arguments, err := p.codec.Decode(f.data, types...)
	if err != nil {
		return err
	}
	p.waiting.Store(slices.Contains(types, reflect.TypeFor[context.Context]()))
	results := function.Call(arguments)
	p.waiting.Store(false)
	return p.send(toAnswer, results...)
}
