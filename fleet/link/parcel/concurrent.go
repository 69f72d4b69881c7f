package parcel

import (
	"errors"
	"io"

	"golang.org/x/sync/errgroup"
)

const framesAtOnce = 8

// ReadConcurrently is like Read, but calls take for several frames at once, so that their writes share the file system's
// flushes. An error of take does not stop the other frames.
func ReadConcurrently(body io.Reader, take func(Frame) error) error {
	var takes errgroup.Group
	takes.SetLimit(framesAtOnce)
	err := Read(body, func(f Frame) error {
		takes.Go(func() error { return take(f) })
		return nil
	})
	return errors.Join(err, takes.Wait())
}
