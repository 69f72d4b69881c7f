// Package chartpackage checks packaged charts against atoll's limits before Helm holds their files in memory.
//
// The limits on sizes are those of Helm 4.2, with which older sites render. Helm 4.3 allows more bytes, and does not
// limit paths.
package chartpackage

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"

	"helm.sh/helm/v4/pkg/chart/loader/archive"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/unpack"
	"github.com/atollhq/atoll/internal/remedy"
)

// Limits of a chart together with its dependencies.
const (
	MaxFileBytes = 5 << 20
	MaxBytes     = 100 << 20

	maxEntries     = 50_000
	maxDepth       = 30 // of dependencies of dependencies
	maxPathBytes   = 1024
	maxHeaderBytes = 4 << 10 // of an entry, on average
)

// ErrLimit matches the errors for a chart that exceeds a limit. They quote nothing of the package.
var ErrLimit = errors.New("the chart exceeds a limit")

var (
	packaged  = regexp.MustCompile(`^(charts/[^/]+/)*charts/[^/_.][^/]*\.tgz$`)
	subcharts = regexp.MustCompile(`^(charts/[^/]+/)*`)
)

// IsDependency reports whether Helm unpacks a file of a chart as a dependency.
func IsDependency(name string) bool { return packaged.MatchString(name) }

// Open returns the files of a package. Packaged dependencies stay packed, and are not checked.
func Open(data []byte) ([]*archive.BufferedFile, error) {
	if err := newCounter(false).archive(bytes.NewReader(data), 0); err != nil {
		return nil, err
	}
	return archive.LoadArchiveFiles(bytes.NewReader(data))
}

// Check counts the files of a chart, including those inside its packaged dependencies. With an error, it returns the
// file at which the limit was reached. Errors: ErrLimit.
func Check(files []wire.ChartFile) (name string, err error) {
	c := newCounter(true)
	for _, f := range files {
		content := io.MultiReader(strings.NewReader(f.Text), bytes.NewReader(f.Data))
		if err := c.entry(f.Name, int64(len(f.Text)+len(f.Data)), content, 0); err != nil {
			return f.Name, err
		}
	}
	return "", nil
}

// counter reads packages as streams, and keeps nothing of them.
type counter struct {
	nested  bool // whether to look into packaged dependencies
	entries int
	bytes   int64
	stream  unpack.Meter
}

func newCounter(nested bool) *counter {
	return &counter{nested: nested, stream: unpack.Meter{
		Left: MaxBytes + maxEntries*maxHeaderBytes, Exceeded: tooLarge("its tar headers are too large"),
	}}
}

func tooLarge(format string, args ...any) error {
	return remedy.Wrap(fmt.Errorf("%w: %s", ErrLimit, fmt.Sprintf(format, args...)),
		"list the files that the chart does not need in .helmignore, and package it again")
}

// archive reports only limits. Helm's loader reports a damaged package, and stops at the same byte.
func (c *counter) archive(packed io.Reader, depth int) error {
	plain, err := gzip.NewReader(packed)
	if err != nil {
		return nil
	}
	entries := tar.NewReader(c.stream.Reader(plain))
	for {
		header, err := entries.Next()
		if errors.Is(err, ErrLimit) {
			return err
		} else if err != nil {
			return nil
		}
		if len(header.Name) > maxPathBytes {
			return tooLarge("a path has more than %d bytes", maxPathBytes)
		}
		_, name, _ := strings.Cut(strings.ReplaceAll(header.Name, `\`, "/"), "/") // as Helm names the file
		if err := c.entry(path.Clean(name), header.Size, entries, depth); err != nil {
			return err
		}
	}
}

func (c *counter) entry(name string, size int64, content io.Reader, depth int) error {
	c.entries++
	c.bytes += max(size, 0) // a directory's header may have any size
	depth += strings.Count(subcharts.FindString(name), "/") / 2
	isDependency := IsDependency(name)
	if isDependency {
		depth++
	}
	switch {
	case size > MaxFileBytes:
		return tooLarge("a file has more than %d MiB", MaxFileBytes>>20)
	case c.entries > maxEntries:
		return tooLarge("it has more than %d files and directories", maxEntries)
	case c.bytes > MaxBytes:
		return tooLarge("it unpacks to more than %d MiB", MaxBytes>>20)
	case depth > maxDepth:
		return remedy.Wrap(fmt.Errorf("%w: its dependencies are nested more than %d deep", ErrLimit, maxDepth),
			"make the innermost charts direct dependencies")
	case isDependency && c.nested:
		return c.archive(content, depth)
	}
	return nil
}
