package worker

import (
	"encoding/json"
	"fmt"
	"io/fs"
)

// maxJSONBytes bounds an answer, which the parent holds in memory several times.
const maxJSONBytes = 48 << 20

// JSONJob is a call of package apart. Its result is JSON in a []byte.
type JSONJob struct {
	Work  json.RawMessage
	Files fs.FS
}

// Run does the job.
func (j JSONJob) Run(do func(json.RawMessage, fs.FS) (any, error)) ([]byte, error) {
	result, err := do(j.Work, j.Files)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(result)
	if len(data) > maxJSONBytes {
		return nil, fmt.Errorf("it gives more than %d MiB", maxJSONBytes>>20)
	}
	return data, err
}
