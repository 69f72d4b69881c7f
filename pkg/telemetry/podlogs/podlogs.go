// Package podlogs reads the containers' log files in the kubelet's directory, each line once, across rotations and
// restarts of the reader.
//
// A Follower hands out lines together with a checkpoint. It moves on only when the caller has stored both.
package podlogs

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

const (
	// chunkBytes is read from the files for one call of Store.
	chunkBytes = 256 << 10
	// maxChunks bounds one Poll, so that a pod that floods its log cannot keep the caller busy.
	maxChunks = 32
)

// Pod is a pod of this node.
type Pod struct {
	// Dir is the name of the pod's log directory: NAMESPACE_NAME_UID.
	Dir string
	// Wanted says that the pod has opted in.
	Wanted bool
}

// Store must keep lines and checkpoint together, or return an error.
type Store func(logs []telemetry.Log, checkpoint []byte) error

// Follower follows the logs of one node. It is not safe for concurrent use.
type Follower struct {
	root  string
	tails map[string]*tail // by POD/CONTAINER/RESTARTS.log
	// Gaps counts the times that the kubelet removed a file before it was read.
	Gaps int
}

// New returns a follower of the directory root that resumes at a checkpoint, which may be empty.
func New(root string, checkpoint []byte) (*Follower, error) {
	var cursors map[string]cursor
	if len(checkpoint) > 0 {
		if err := json.Unmarshal(checkpoint, &cursors); err != nil {
			return nil, fmt.Errorf("read the positions in the logs: %w", err)
		}
	}
	f := &Follower{root: root, tails: map[string]*tail{}}
	for name, c := range cursors {
		f.tails[name] = &tail{cursor: c}
	}
	return f, nil
}

// Close closes the open files.
func (f *Follower) Close() {
	for _, t := range f.tails {
		t.close()
	}
}

// Hold opens the files of the checkpoint without reading them, for a node that does not know its pods yet. After a
// reboot the kubelet soon deletes the logs of pods that were moved meanwhile.
func (f *Follower) Hold() {
	for name, t := range f.tails {
		if files, err := generations(filepath.Join(f.root, name)); err == nil && !t.Paused {
			_ = t.begin(files) // Poll meets the same error
		}
	}
}

// Poll stores the new lines of the pods that are wanted. A pod that is no longer listed keeps its setting, so that its
// last lines are read.
func (f *Follower) Poll(pods []Pod, store Store) error {
	errs := f.discover(pods)
	var active []string
	for _, name := range slices.Sorted(maps.Keys(f.tails)) {
		t := f.tails[name]
		files, err := generations(filepath.Join(f.root, name))
		if err == nil && !t.Paused {
			err = t.begin(files)
		}
		switch {
		case err != nil:
			errs = append(errs, err)
		case len(files) == 0 && (t.file == nil || t.drained()):
			t.close()
			delete(f.tails, name)
		case t.file != nil:
			active = append(active, name)
		}
	}
	for range maxChunks {
		if len(active) == 0 {
			break
		}
		var err error
		if active, err = f.storeChunk(active, store); err != nil {
			errs = append(errs, err)
			break
		}
	}
	for _, t := range f.tails {
		f.Gaps, t.gaps = f.Gaps+t.gaps, 0
	}
	return errors.Join(errs...)
}

func (f *Follower) discover(pods []Pod) (errs []error) {
	wanted := map[string]bool{}
	for _, pod := range pods {
		if wanted[pod.Dir] = pod.Wanted; !pod.Wanted {
			continue
		}
		names, err := fs.Glob(os.DirFS(f.root), pod.Dir+"/*/*.log") // names of pods hold no wildcards
		errs = append(errs, err)
		for _, name := range names {
			if f.tails[name] == nil {
				f.tails[name] = &tail{}
			}
		}
	}
	for name, t := range f.tails {
		dir, _, _ := strings.Cut(name, "/")
		if want, listed := wanted[dir]; listed {
			if t.Paused = !want; t.Paused {
				t.close()
			}
		}
	}
	return errs
}

// storeChunk reads from the named logs in turn until a chunk is full. It returns those that may have more, with the ones
// that have not had their turn first.
func (f *Follower) storeChunk(names []string, store Store) (rest []string, _ error) {
	var logs []telemetry.Log
	var errs []error
	moved := map[string]cursor{}
	for room := int64(chunkBytes); room > 0 && len(names) > 0; names = names[1:] {
		name, t := names[0], f.tails[names[0]]
		lines, next, err := t.read()
		if errs = append(errs, err); len(lines) == 0 {
			continue
		}
		room -= next.Offset - t.Offset
		moved[name], rest = next, append(rest, name)
		logs = append(logs, logOf(name, lines))
	}
	if len(logs) > 0 {
		if err := store(logs, f.checkpoint(moved)); err != nil {
			return nil, err
		}
	}
	for name, next := range moved {
		f.tails[name].cursor = next
	}
	return slices.Concat(names, rest), errors.Join(errs...)
}

func (f *Follower) checkpoint(moved map[string]cursor) []byte {
	cursors := map[string]cursor{}
	for name, t := range f.tails {
		cursors[name] = t.cursor
	}
	maps.Copy(cursors, moved)
	data, _ := json.Marshal(cursors) // strings and numbers
	return data
}

func logOf(name string, lines []telemetry.Line) telemetry.Log {
	dir, rest, _ := strings.Cut(name, "/")
	l := telemetry.Log{Lines: lines}
	l.Container, _, _ = strings.Cut(rest, "/")
	l.Namespace, rest, _ = strings.Cut(dir, "_")
	l.Pod, _, _ = strings.Cut(rest, "_")
	return l
}
