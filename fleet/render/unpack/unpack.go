// Package unpack lets a hub run the decompression of outside bytes in a worker process, which is killed at a limit of
// memory or time. Limits on entries and sizes cannot bound what a decoder allocates for its window or its indexes.
package unpack

import (
	"context"
	"io"
)

// Job unpacks something. It is copied to the worker, so it holds plain values and returns its result in files. Only the
// text and the remedy of its error come back. Each type of job is listed in the copiedTypes of package render.
type Job interface{ Run() error }

// Runner runs a job in a worker.
type Runner func(ctx context.Context, job Job) error

// Do runs the job. A nil Runner, as on a workstation, runs it in this process.
func (r Runner) Do(ctx context.Context, job Job) error {
	if r == nil {
		return job.Run()
	}
	return r(ctx, job)
}

// Meter counts decompressed bytes over any number of streams. The sizes that a tar archive declares leave out its
// headers, of which each can have a megabyte.
type Meter struct {
	Left     int64
	Exceeded error // what reads return once Left is used up
}

// Reader returns r with its bytes counted.
func (m *Meter) Reader(r io.Reader) io.Reader { return meteredReader{r, m} }

type meteredReader struct {
	next  io.Reader
	meter *Meter
}

func (r meteredReader) Read(p []byte) (int, error) {
	if r.meter.Left < 0 {
		return 0, r.meter.Exceeded
	}
	n, err := r.next.Read(p)
	r.meter.Left -= int64(n)
	return n, err
}
