package kubeminor

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const format versioned.Format = 1

// record is the content of the node's file, and of the site's key.
type record struct {
	Minor Minor `json:"minor"`
	// Tried is how long this node has seen all servers run the next minor's binary. It is running time, because neither a
	// clock that jumps nor a shop that is switched off proves anything.
	Tried time.Duration `json:"triedNanoseconds,omitempty"`
}

// Disk is a node's copy of the site's minor.
type Disk struct {
	File      string
	HasRun    string // a file that every release writes before it starts the kubelet
	Datastore string // the directory of the built-in datastore; empty if the node has none
	Agent     bool
}

// Check refuses a binary that must not run on this node's data. It writes nothing.
func (d Disk) Check(binary Minor) error {
	r, err := d.read()
	if d.Agent { // a kubelet may be older than its site
		return cmp.Or(err, RefuseSkip(r.Minor, binary))
	}
	return cmp.Or(err, RefuseSkip(r.Minor, binary), refuseReturn(r.Minor, binary))
}

func (d Disk) read() (r record, err error) {
	if d.Datastore != "" && missing(d.Datastore) { // the node has left its site, or restores a snapshot
		return r, nil
	}
	data, err := os.ReadFile(d.File)
	switch {
	case errors.Is(err, fs.ErrNotExist) && missing(d.HasRun):
		return r, nil
	case errors.Is(err, fs.ErrNotExist):
		return record{Minor: unrecorded}, nil
	case err != nil:
		return r, remedy.Wrap(fmt.Errorf("read the node's Kubernetes version: %w", err),
			"check that --data-dir names a directory, and that its disk can be read")
	}
	if err := format.Check(d.File, data); err != nil {
		return r, err
	}
	_ = json.Unmarshal(data, &r) // a damaged copy is unknown, and is written again from the site's minor
	return r, nil
}

func (d Disk) write(r record) error {
	data, err := format.Marshal(r)
	if err == nil {
		_, err = atomicfile.WriteIfChanged(d.File, data, 0o600)
	}
	return err
}

func missing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
