package deploy

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/internal/atomicfile"
)

// sync makes the changes in the directory durable before the worker acts on them. A manifest that a power cut left
// empty would have its objects deleted. An unchanged directory costs nothing.
func (w *worker) sync(look found) {
	if maps.Equal(look.files, w.synced.files) && maps.Equal(look.skip, w.synced.skip) {
		return
	}
	paths := slices.Clone(look.folders) // for removals and .skip files
	for name, stamp := range look.files {
		if w.synced.files[name] != stamp {
			paths = append(paths, filepath.Join(w.m.cfg.Folder, name))
		}
	}
	for _, path := range paths {
		err := atomicfile.Sync(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			w.m.log.Warn("a power cut may lose recent changes of a manifest", "path", path, "err", err)
		}
	}
	w.synced = look
}
