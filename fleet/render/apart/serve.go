package apart

import (
	"encoding/json"
	"io"
	"io/fs"

	"github.com/atollhq/atoll/fleet/render/worker"
)

// Serve is the child: it does work until in ends. It takes the limits for its whole process.
func Serve(in io.Reader, out io.Writer, do func(work json.RawMessage, files fs.FS) (answer any, err error)) error {
	return worker.Serve(in, out, nil, func(job any, _ *worker.Session) (any, error) { return job.(worker.JSONJob).Run(do) })
}
