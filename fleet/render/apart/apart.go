// Package apart does work in a child process, where it may take only so much memory and time.
//
// Calls and answers are JSON documents. The child reads the caller's files on demand, so that a large repository need
// not be sent. A Child limits only a renderer's engines; render.Workers limits all of its work.
package apart

import (
	"context"
	"embed"
	"encoding/json"
	"io/fs"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/render/worker"
)

const (
	// MemoryBytes is how much the child may have, what the program itself needs (about 100 MiB) included.
	MemoryBytes = 1 << 30
	callWithin  = time.Minute
)

// ErrTooMuch is returned for work that needs more memory or time than it may have.
var ErrTooMuch = worker.ErrTooMuch

// Child is the other process. It is started when there is work. Calls come one after the other.
type Child struct {
	Command []string // starts a process that calls Serve

	mu   sync.Mutex
	pool worker.Pool
}

// Call has the child do work, which may read files, and fills answer. Errors: those of the work; ErrTooMuch.
func (c *Child) Call(ctx context.Context, work, answer any, files fs.FS) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	call, err := json.Marshal(work)
	if err != nil {
		return err
	}
	if files == nil {
		files = embed.FS{} // empty
	}
	c.pool.Command = c.Command
	limits := worker.Limits{MemoryBytes: MemoryBytes, Step: callWithin, Total: callWithin}
	result, err := c.pool.Run(ctx, worker.JSONJob{Work: call, Files: files}, limits)
	if err != nil {
		return err
	}
	return json.Unmarshal(result.([]byte), answer)
}

// Close ends the process, if there is one. The next call starts another.
func (c *Child) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pool.Close()
}
