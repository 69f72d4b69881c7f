// Package auditlog reads a rotating audit log of JSON lines, each line once, and finds the gaps in it.
//
// The package keeps no state: the caller stores a chunk's lines together with the chunk's cursor.
package auditlog

import (
	"bufio"
	"bytes"
	"errors"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

const (
	// chunkBytes is where a chunk takes no further line.
	chunkBytes = 256 << 10
	// maxReadBytes fits an event with the largest request and response, which a custom policy may record.
	maxReadBytes = 8 << 20
	headBytes    = 4096
)

// Cursor is a position in a log. The zero value is the start of the oldest file.
type Cursor struct {
	// Head is a hash of the file's first line. Unlike the name, the hash survives a rotation.
	Head   uint64 `json:"head"`
	Offset int64  `json:"offset"`
	// The other fields describe the last event before Offset.
	Nanos   int64  `json:"nanos"`
	Run     string `json:"run,omitempty"`
	Number  uint64 `json:"number,omitempty"`
	Stopped bool   `json:"stopped,omitempty"`
}

// Gap says that events are missing, or may be. Unknown values are zero.
type Gap struct {
	Log    string    `json:"log,omitempty"`
	Cause  string    `json:"cause"`
	Events uint64    `json:"events,omitempty"`
	After  time.Time `json:"after,omitzero"`
	Before time.Time `json:"before,omitzero"`
}

// Chunk is the result of one Read.
type Chunk struct {
	Lines []telemetry.Line
	// Gap spans all gaps among the lines, so that a ruined file does not cause a report for each line.
	Gap  *Gap
	Next Cursor
}

// Read returns the lines after a cursor. Next equals the cursor at the end of the log.
func Read(path string, at Cursor) (Chunk, error) {
	files, err := openAll(path)
	defer func() {
		for _, f := range files {
			_ = f.Close() // only read
		}
	}()
	c := Chunk{Next: at}
	if err != nil {
		return c, err
	}
	first := slices.IndexFunc(files, func(f file) bool { return f.head == at.Head })
	if at.Head != 0 && (first < 0 || files[first].info.Size() < at.Offset) {
		c.addGap("a file was rotated away, deleted or truncated before its end was read", 0)
		c.Next.Head, c.Next.Offset = 0, 0
	}
	for i := max(first, 0); i < len(files); i++ {
		f := files[i]
		if f.head != c.Next.Head {
			c.Next.Head, c.Next.Offset = f.head, 0
		}
		if c.Next.Offset < f.info.Size() {
			err = c.readLines(f, f.Name() != path)
			break
		}
	}
	return c, err
}

func (c *Chunk) readLines(f file, rotated bool) error {
	start := c.Next.Offset
	lines := bufio.NewReader(io.NewSectionReader(f, start, maxReadBytes))
	for c.Next.Offset-start < chunkBytes {
		raw, err := lines.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		neverEnds := c.Next.Offset == start && (rotated || len(raw) == maxReadBytes)
		if len(raw) == 0 || (err != nil && !neverEnds) {
			break
		}
		c.Next.Offset += int64(len(raw))
		c.addLine(bytes.TrimSpace(raw))
	}
	// The writer does not sync. After a power cut, the stored cursor would point into lines that were written later.
	return f.Sync()
}

type file struct {
	*os.File
	info fs.FileInfo
	head uint64
}

// openAll opens the files of a log that have a line, oldest first. The caller closes them, also after an error.
func openAll(path string) (files []file, _ error) {
	before, err := rotatedFiles(path)
	if err != nil {
		return nil, err
	}
	for _, name := range append(slices.Clone(before), path) {
		f, err := open(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return files, err
		}
		if f.File != nil {
			files = append(files, f)
		}
	}
	after, err := rotatedFiles(path)
	if err == nil && !slices.Equal(before, after) {
		err = ErrRotating
	}
	// Read would alternate for ever between a file and a copy of it, so only the later one counts.
	for i := len(files) - 2; i >= 0; i-- {
		if slices.ContainsFunc(files[i+1:], func(f file) bool { return f.head == files[i].head }) {
			_ = files[i].Close() // only read
			files = slices.Delete(files, i, i+1)
		}
	}
	return files, err
}

// ErrRotating asks the caller to read again, because a file that was renamed meanwhile would look lost.
var ErrRotating = errors.New("the log is being rotated")

// rotatedFiles lists what lumberjack has renamed to NAME-TIME.EXTENSION, sorted by time.
func rotatedFiles(path string) (paths []string, _ error) {
	entries, err := os.ReadDir(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	extension := filepath.Ext(path)
	for _, e := range entries {
		stamp, ok := strings.CutPrefix(e.Name(), strings.TrimSuffix(filepath.Base(path), extension)+"-")
		if _, err := time.Parse("2006-01-02T15-04-05.000", strings.TrimSuffix(stamp, extension)); ok && err == nil {
			paths = append(paths, filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
	return paths, err
}

// open returns no file while the first line is incomplete.
func open(path string) (file, error) {
	f, err := os.Open(path)
	if err != nil {
		return file{}, err
	}
	start, readErr := io.ReadAll(io.LimitReader(f, headBytes))
	info, statErr := f.Stat()
	line, _, complete := bytes.Cut(start, []byte{'\n'})
	if readErr != nil || statErr != nil || (!complete && len(start) < headBytes) {
		return file{}, errors.Join(readErr, statErr, f.Close())
	}
	hash := fnv.New64a()
	_, _ = hash.Write(line) // never fails
	return file{f, info, hash.Sum64() | 1}, nil
}
