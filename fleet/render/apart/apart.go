// Package apart does work in a child process, where it may take only so much memory and time.
//
// Helm's templates and kustomize are programs that whoever writes to a repository writes. Three lines of a template ask for more memory than any
// machine has, and Go cannot stop a goroutine or bound what it allocates. So the child is the same program with a limit that the kernel keeps: what
// asks for too much ends the child, is an error for the caller, and the next call starts another one. The child stays for a while, because a push
// renders many charts.
//
// Calls and answers are JSON documents, one after the other, on the child's standard input and output. In between the child may ask for files, so
// that a large repository need not be sent to it.
package apart

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os/exec"
	"sync"
	"time"
)

const (
	// MemoryBytes is how much the child may have, what the program itself needs (about 100 MiB) included.
	MemoryBytes = 1 << 30
	callWithin  = time.Minute
	idleFor     = 30 * time.Second
)

// ErrTooMuch is returned for work that needs more memory or time than it may have.
var ErrTooMuch = errors.New("needs too much")

// message goes either way: a call and its files to the child, questions for files and the answer from it.
type message struct {
	Call   json.RawMessage `json:"call,omitempty"`
	File   *file           `json:"file,omitempty"`
	Ask    string          `json:"ask,omitempty"`
	Answer json.RawMessage `json:"answer,omitempty"`
	Failed *failure        `json:"failed,omitempty"`
}

// failure is an error of the work itself.
type failure struct {
	Text    string `json:"text"`
	Missing bool   `json:"missing,omitempty"` // it is fs.ErrNotExist
}

func (f *failure) Error() string { return f.Text }

// Is lets callers ask for fs.ErrNotExist as if the work had been done here.
func (f *failure) Is(target error) bool { return f.Missing && target == fs.ErrNotExist }

// Child is the other process. It is started when there is work. Calls come one after the other.
type Child struct {
	Command []string // starts a process that calls Serve

	mu      sync.Mutex
	running *process
	idle    *time.Timer
}

type process struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	to  *json.Encoder
	of  *json.Decoder
}

// Call has the child do work, which may read files, and fills answer. Errors: those of the work; ErrTooMuch.
func (c *Child) Call(ctx context.Context, work, answer any, files fs.FS) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		p, err := start(c.Command)
		if err != nil {
			return fmt.Errorf("start a process for what is rendered: %w", err)
		}
		c.running = p
	}
	p := c.running
	if c.idle != nil {
		c.idle.Stop()
	}
	inTime, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()
	kill := context.AfterFunc(inTime, func() { _ = p.cmd.Process.Kill() })
	err := p.exchange(work, answer, files)
	var failed *failure
	if alive := kill(); alive && (err == nil || errors.As(err, &failed)) {
		c.idle = time.AfterFunc(idleFor, c.Close)
		return err
	}
	c.end()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case inTime.Err() != nil:
		return fmt.Errorf("%w: it is not done after %s", ErrTooMuch, callWithin)
	}
	return fmt.Errorf("%w: more than %d MiB of memory", ErrTooMuch, MemoryBytes>>20)
}

func start(command []string) (*process, error) {
	cmd := exec.Command(command[0], command[1:]...)
	dieWithParent(cmd)
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &process{cmd, in, json.NewEncoder(in), json.NewDecoder(out)}, nil
}

// exchange sends a call and answers questions until the answer comes.
func (p *process) exchange(work, answer any, files fs.FS) error {
	call, err := json.Marshal(work)
	if err != nil {
		return &failure{Text: err.Error()}
	}
	if err := p.to.Encode(message{Call: call}); err != nil {
		return err
	}
	for {
		var m message
		if err := p.of.Decode(&m); err != nil {
			return err
		}
		switch {
		case m.Failed != nil:
			return m.Failed
		case m.Ask != "":
			if err := p.to.Encode(message{File: read(files, m.Ask)}); err != nil {
				return err
			}
		default:
			return json.Unmarshal(m.Answer, answer)
		}
	}
}

// Close ends the process, if there is one. The next call starts another.
func (c *Child) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end()
}

func (c *Child) end() {
	if c.running == nil {
		return
	}
	_ = c.running.cmd.Process.Kill() // it has nothing to lose
	_ = c.running.cmd.Wait()
	c.running = nil
}
