package podlogs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
)

// cursor is a position in the log of one run of a container.
type cursor struct {
	// Head is the time of the file's first line, in Unix nanoseconds. Unlike the name it survives a rotation, and unlike
	// the inode it is not used again.
	Head   int64 `json:"head"`
	Offset int64 `json:"offset"`
	// Paused says that the pod has opted out since. The position stays, in case the pod opts in again.
	Paused bool `json:"paused,omitempty"`
}

// generation is one file of a log.
type generation struct {
	path string
	head int64
}

// generations returns the files of a log that have a line, oldest first. The kubelet compresses all but the newest two,
// and those are left out.
func generations(path string) (files []generation, _ error) {
	entries, err := os.ReadDir(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var paths []string
	for _, e := range entries { // sorted, so by the time of rotation
		suffix, ok := strings.CutPrefix(e.Name(), filepath.Base(path)+".")
		if ok && !strings.Contains(suffix, ".") {
			paths = append(paths, path+"."+suffix)
		}
	}
	for _, p := range append(paths, path) {
		file, head, err := openLog(p)
		if err != nil {
			return nil, err
		}
		if file != nil {
			files = append(files, generation{p, head})
			_ = file.Close() // only read
		}
	}
	return files, nil
}

// openLog returns no file if it is missing or has no line yet.
func openLog(path string) (_ *os.File, head int64, _ error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	} else if err != nil {
		return nil, 0, err
	}
	start := make([]byte, 64)
	n, err := file.ReadAt(start, 0)
	if line, _, ok := parseLine(start[:n]); ok {
		return file, line.Nanos, nil
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return nil, 0, errors.Join(err, file.Close())
}

// parseLine reads the CRI's format: TIME STREAM TAGS TEXT. The tag P says that the next line continues the text.
func parseLine(raw []byte) (line telemetry.Line, partial, ok bool) {
	stamp, rest, _ := bytes.Cut(raw, []byte{' '})
	stream, rest, _ := bytes.Cut(rest, []byte{' '})
	tags, text, _ := bytes.Cut(rest, []byte{' '})
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil || len(tags) == 0 {
		return telemetry.Line{}, false, false
	}
	return telemetry.Line{Nanos: at.UnixNano(), Stderr: string(stream) == "stderr", Text: string(text)}, tags[0] == 'P', true
}

// tail follows one log. It keeps the file open, so that it can finish a file that the kubelet has deleted.
type tail struct {
	cursor
	file  *os.File
	later []generation // the files after the open one
	size  int64
	// settled says that the file has not grown since the poll before.
	settled bool
	gaps    int
}

func (t *tail) close() {
	if t.file != nil {
		_ = t.file.Close() // only read
		t.file = nil
	}
}

// begin prepares a poll.
func (t *tail) begin(files []generation) error {
	i := slices.IndexFunc(files, func(g generation) bool { return g.head == t.Head })
	t.later = files[i+1:]
	if i < 0 {
		// A listing during a rotation can lack the open file and show the one before it, which has been read.
		t.later = slices.DeleteFunc(t.later, func(g generation) bool { return g.head < t.Head })
	}
	if t.file == nil && i >= 0 {
		if err := t.open(files[i], t.Offset); err != nil {
			return err
		}
	} else if t.file == nil && len(t.later) > 0 {
		if t.Head != 0 {
			t.gaps++
		}
		if err := t.advance(); err != nil {
			return err
		}
	} else if i < 0 && len(t.later) > 1 && t.drained() {
		t.gaps++ // files between the open one and these may have been compressed
	}
	if t.file == nil {
		return nil
	}
	info, err := t.file.Stat()
	if err != nil {
		return err
	}
	t.settled, t.size = info.Size() == t.size, info.Size()
	return nil
}

// open changes nothing if the file was rotated since it was listed.
func (t *tail) open(g generation, offset int64) error {
	file, head, err := openLog(g.path)
	if file == nil {
		return err
	}
	if head != g.head {
		return file.Close()
	}
	t.close()
	t.file, t.cursor, t.size, t.settled = file, cursor{Head: head, Offset: offset}, -1, false
	return nil
}

func (t *tail) advance() error {
	next := t.later[0]
	t.later = t.later[1:]
	return t.open(next, 0)
}

func (t *tail) drained() bool { return t.settled && t.Offset >= t.size }

// read returns the next lines and the position after them, to which the caller moves once they are stored.
func (t *tail) read() (lines []telemetry.Line, next cursor, err error) {
	// The runtime writes to a rotated file for a moment longer, so the next file waits until this one has settled.
	if t.drained() && len(t.later) > 0 {
		if err := t.advance(); err != nil {
			return nil, t.cursor, err
		}
	}
	if t.Offset >= t.size { // also for a file that advance has just opened, which the next poll measures
		return nil, t.cursor, nil
	}
	chunk := make([]byte, min(chunkBytes, t.size-t.Offset))
	n, err := t.file.ReadAt(chunk, t.Offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, t.cursor, err
	}
	lines, used := splitLines(chunk[:n], false)
	if used == 0 && (t.settled || n == chunkBytes) { // the line will not be completed, or is too long for one piece
		lines, used = splitLines(chunk[:n], true)
	}
	if len(lines) == 0 {
		t.Offset += int64(used) // nothing to store
		return nil, t.cursor, nil
	}
	return lines, cursor{Head: t.Head, Offset: t.Offset + int64(used)}, nil
}

// splitLines returns the complete lines at the start of a chunk and their length in the file. It joins the pieces into
// which the runtime cuts long lines. With force it also returns a line that lacks its last piece.
func splitLines(chunk []byte, force bool) (lines []telemetry.Line, used int) {
	var open [2]int // by stream: one more than the index of the line that awaits its next piece
	complete, at := 0, 0
	for raw := range bytes.Lines(chunk) {
		if !bytes.HasSuffix(raw, []byte{'\n'}) && (!force || at > 0) {
			break
		}
		at += len(raw)
		// A power cut can leave zeros in a file. They were never a line.
		if line, partial, ok := parseLine(bytes.TrimLeft(bytes.TrimSuffix(raw, []byte{'\n'}), "\x00")); ok {
			pending := &open[0]
			if line.Stderr {
				pending = &open[1]
			}
			if *pending > 0 {
				lines[*pending-1].Text += line.Text
			} else {
				lines = append(lines, line)
				*pending = len(lines)
			}
			if !partial {
				*pending = 0
			}
		}
		if force || open == [2]int{} {
			complete, used = len(lines), at
		}
	}
	return lines[:complete], used
}
