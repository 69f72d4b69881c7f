// Package datadir tells a node that has lost sight of its data from a new one.
//
// An empty data directory looks like a first start, at which a server founds a site. So a node that has been ready
// leaves a record outside that directory: the directory's path, then the entries of /etc/fstab that held it, one on
// each line. The record is written after the data, so no power cut makes a new node wait. A damaged record still says
// that the node has run.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/host/fstab"
)

// RecordFile goes with the node's settings when atoll is uninstalled.
const RecordFile = "/etc/atoll/last-data-dir"

const (
	afresh = "If the data is lost for good, start without it: `sudo atoll node start-afresh --yes`"
	// firstDir is made by the first start of every role.
	firstDir = "agent/etc"
)

// Dir is a node's data directory.
type Dir struct {
	Path, Record string
	Mounts       func() (fstab.Mounts, error)
}

// At returns the data directory at path on this machine.
func At(path string) Dir { return Dir{Path: path, Record: RecordFile, Mounts: fstab.Read} }

// Remember records that the node has its data here.
func (d Dir) Remember() error {
	mounts, err := d.Mounts()
	if err != nil {
		return err
	}
	points := slices.DeleteFunc(mounts.Above(d.Path), func(point string) bool { return !mounts.Has(point) })
	if err := os.MkdirAll(filepath.Dir(d.Record), 0o755); err != nil {
		return err
	}
	_, err = atomicfile.WriteIfChanged(d.Record, []byte(strings.Join(append([]string{d.Path}, points...), "\n")+"\n"), 0o644)
	return err
}

// Check returns why the node must not start, with a remedy, or nil.
func (d Dir) Check() error {
	mounts, err := d.Mounts()
	if err != nil {
		return err
	}
	record, err := os.ReadFile(d.Record)
	ran, lines := err == nil, strings.Split(string(record), "\n")
	missing, used := mounts.Missing(d.Path), d.Used()
	switch {
	case used && missing != "" && slices.Contains(lines[1:], missing):
		return remedy.Wrap(fmt.Errorf("%s is not mounted, and %s holds other data than at the last start", missing, d.Path),
			"run `sudo mount %s`. To go on with the data that is there now, remove that entry from /etc/fstab", missing)
	case used:
		return nil
	case missing != "":
		return remedy.Wrap(fmt.Errorf("%s is not mounted, and the data directory %s belongs there", missing, d.Path),
			"check the disk, and run `sudo mount %s`. %s", missing, afresh)
	case ran && len(lines) > 1 && filepath.IsAbs(lines[0]) && lines[0] != d.Path:
		return remedy.Wrap(fmt.Errorf("this node has run with its data in %s, and the data directory %s has none", lines[0], d.Path),
			"set data-dir back, or move the data there while atoll is stopped. %s", afresh)
	case ran:
		return remedy.Wrap(fmt.Errorf("this node has run before, and its data directory %s has no data", d.Path),
			"mount the disk that holds it, or put the data back while atoll is stopped. %s", afresh)
	}
	return nil
}

// Used reports whether a node, a restore or a retirement has left its state here. Images and manifests do not count,
// because people supply them before the first start. A directory that cannot be read counts: the start names the cause.
func (d Dir) Used() bool {
	return slices.ContainsFunc([]string{firstDir, "agent/cred", "server/tls", "server/db", "retired"}, func(name string) bool {
		_, err := os.Stat(filepath.Join(d.Path, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// StartAfresh lets the node start on a directory that is not Used. It deletes no data.
func (d Dir) StartAfresh() error {
	if err := os.Remove(d.Record); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget the former data directory: %w", err)
	}
	if err := os.MkdirAll(d.Path, 0o755); err != nil {
		return remedy.Wrap(fmt.Errorf("make the data directory: %w", err), "make it writable, or set another data-dir")
	}
	return os.MkdirAll(filepath.Join(d.Path, firstDir), 0o711)
}
