package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/internal/team"
)

const (
	smallStepsEvery = 20 * time.Millisecond
	releaseAfter    = 10 * time.Second
)

// Serve is the worker: it runs jobs until in ends, and applies their memory limits to the whole process.
func Serve(in io.Reader, out io.Writer, types []any, do func(job any, s *Session) (any, error)) error {
	c := newConn(in, out, types)
	release := time.AfterFunc(releaseAfter, debug.FreeOSMemory)
	defer release.Stop()
	for {
		f, err := c.receive()
		if errors.Is(err, errClosed) {
			return nil
		} else if err != nil {
			return err
		}
		release.Stop()
		s := &Session{conn: c, files: map[address]*remoteFS{}}
		c.codec.Export, c.codec.Import = s.replace, s.restore
		err = c.send(toAnswer, reflect.ValueOf(s.run(f, do)))
		if err != nil { // the result cannot be copied
			err = c.send(toAnswer, reflect.ValueOf(answer{err: err}))
		}
		if err != nil {
			return err
		}
		c.codec.Export, c.codec.Import = nil, nil
		release.Reset(releaseAfter)
	}
}

// Session is the worker's side of one job.
type Session struct {
	// OnRead, if set, is called with the name of each file that the job reads.
	OnRead func(name string)

	mu      sync.Mutex
	conn    *conn
	files   map[address]*remoteFS
	pending *any // a small step that is not sent yet
}

func (s *Session) run(f frame, do func(any, *Session) (any, error)) (a answer) {
	defer func() {
		if reason := recover(); reason != nil {
			a = answer{err: fmt.Errorf("%v", reason)}
		}
		s.Step(nil) // so that no small step follows the answer
	}()
	r, err := decode[request](s.conn, f)
	if err == nil {
		err = bound(r.memoryBytes)
	}
	if err != nil {
		return answer{err: err}
	}
	s.Step(nil)
	a.result, a.err = do(r.job, s)
	return a
}

// Step tells the parent what to blame from now on, and starts Limits.Step again.
func (s *Session) Step(step any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendStep(step)
}

// SmallStep is Step for thousands of calls a second. The parent learns only of the latest, a moment later.
func (s *Session) SmallStep(step any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == nil {
		time.AfterFunc(smallStepsEvery, s.sendPending)
	}
	s.pending = &step
}

func (s *Session) sendPending() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending != nil {
		s.sendStep(*s.pending)
	}
}

func (s *Session) sendStep(step any) {
	s.pending = nil
	_ = s.conn.send(toStep, reflect.ValueOf(&step).Elem()) // without a parent, the answer fails too
}

func (s *Session) replace(value any) any {
	switch v := value.(type) {
	case *remoteFS:
		return v.at
	case context.Context:
		return teamContext(team.From(v))
	case error:
		return newFailure(v, s.conn.codec.Types)
	}
	return nil
}

func (s *Session) restore(replacement any, t reflect.Type) any {
	at, exported := replacement.(address)
	switch {
	case !exported:
		return replacement.(*failure).restore()
	case t.Kind() == reflect.Func:
		return s.proxy(at, t)
	case s.files[at] == nil:
		s.files[at] = newRemoteFS(s, at, s.proxy(at, reflect.TypeFor[fileServer]()).(fileServer))
	}
	return s.files[at]
}

// proxy returns a function that calls one of the parent. A failed call panics, which ends the job with that error.
func (s *Session) proxy(at address, t reflect.Type) any {
	return reflect.MakeFunc(t, func(arguments []reflect.Value) []reflect.Value {
		results, err := s.call(at, t, arguments)
		if err != nil {
			panic(err)
		}
		return results
	}).Interface()
}

func (s *Session) call(at address, t reflect.Type, arguments []reflect.Value) ([]reflect.Value, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.conn.send(at, arguments...); err != nil {
		return nil, err
	}
	f, err := s.conn.receive()
	if err != nil {
		return nil, err
	}
	return s.conn.codec.Decode(f.data, slices.Collect(t.Outs())...)
}
