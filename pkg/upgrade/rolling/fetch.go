package rolling

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// Source is where a program comes from: a GET of URL, of a part too.
type Source struct {
	Client *http.Client
	URL    string
	Name   string // for people
	Remedy string // when it is not there
}

// Shelf keeps the programs that were fetched, in files that are called like the SHA-256 of what runs of them. One that is on its way is called like its own, with
// partSuffix.
type Shelf struct {
	Dir  string
	Room func() error // tells why there is none
}

const partSuffix = ".part"

// Open returns a program; fs.ErrNotExist when it is not here.
func (s Shelf) Open(runs string) (*os.File, error) {
	if runs == "" || strings.ContainsAny(runs, "./") {
		return nil, fs.ErrNotExist
	}
	return os.Open(filepath.Join(s.Dir, runs))
}

// keep removes all other files.
func (s Shelf) keep(names map[string]bool) error {
	files, err := os.ReadDir(s.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		if !names[f.Name()] {
			err = errors.Join(err, os.Remove(filepath.Join(s.Dir, f.Name())))
		}
	}
	return err
}

// errOther says that the end of a file, when it was asked for alone, was not that of the file that came.
var errOther = errors.New("the new version unpacks to another binary than was announced")

func unpacked(path, sum string) (string, error) {
	file, err := download.Open(path, mostBytes)
	if err != nil {
		return "", err
	}
	runs, err := upgrade.UnpacksTo(file, file.Size(), sum)
	return runs, errors.Join(err, file.Close())
}

// mostBytes is more than any program has.
const mostBytes = 1 << 30

// fetch gets a program whose file has that SHA-256, and puts it on the shelf as runs. One that was cut goes on where it ended.
func (s Shelf) fetch(ctx context.Context, from Source, sum, runs string) error {
	if err := s.download(ctx, from, sum); err != nil {
		return err
	}
	now, err := unpacked(filepath.Join(s.Dir, sum+partSuffix), sum)
	if err != nil {
		return err
	}
	if now != runs {
		return fmt.Errorf("%w: %s, not %s", errOther, now, runs)
	}
	return s.finish(sum, runs)
}

// download completes and verifies the partial file of a SHA-256.
func (s Shelf) download(ctx context.Context, from Source, sum string) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	if err := s.Room(); err != nil { // looks at the folder that this one is in
		return err
	}
	part := filepath.Join(s.Dir, sum+partSuffix)
	file, err := download.Open(part, mostBytes)
	if err != nil {
		return err
	}
	resumed := file.Size() > 0
	for more := true; more; {
		held := file.Size()
		err = from.more(ctx, file)
		more = err != nil && file.Size() > held && ctx.Err() == nil // the line was cut in the middle
	}
	if errors.Is(err, download.ErrStalled) {
		err = remedy.Wrap(err, "check that %s answers; the download resumes every minute", from.Name)
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	now, err := upgrade.Sum(part)
	switch {
	case err != nil:
		return err
	case now != sum && resumed: // a power cut may have spoilt what was here
		return errors.Join(errors.New("fetch the new version: what had come before is damaged; it is fetched anew"), os.Remove(part))
	case now != sum:
		return remedy.Wrap(errors.Join(fmt.Errorf("%w: its SHA-256 is %s", upgrade.ErrNotIt, now), os.Remove(part)), "compare the checksum with that of the release")
	}
	return nil
}

// finish gives a verified partial file its name.
func (s Shelf) finish(sum, name string) error {
	if err := os.Rename(filepath.Join(s.Dir, sum+partSuffix), filepath.Join(s.Dir, name)); err != nil {
		return err
	}
	return atomicfile.SyncDir(s.Dir)
}

// silentWithin is how long a source may send nothing. What came is kept.
const silentWithin = time.Minute

// more appends what the file lacks.
func (s Source) more(ctx context.Context, file *download.File) error {
	part, want := "", http.StatusOK
	if file.Size() > 0 {
		part, want = fmt.Sprintf("bytes=%d-", file.Size()), http.StatusPartialContent
	}
	answer, err := s.get(ctx, part)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case want:
	case http.StatusRequestedRangeNotSatisfiable: // all of it is here
		return nil
	default:
		return s.refused(answer)
	}
	err = file.Append(answer, mostBytes)
	if errors.Is(err, download.ErrTooLong) { // asking again would only load the uplink
		return remedy.Wrap(fmt.Errorf("%w: %w", upgrade.ErrNotIt, err), "compare the address with that of the release")
	} else if err != nil {
		return fmt.Errorf("fetch the new version from %s: %w", s.Name, err)
	}
	return nil
}

// unpacksTo asks for the end of a file alone, which says what it unpacks to.
func (s Source) unpacksTo(ctx context.Context, sum string) (string, error) {
	end, err := s.tail(ctx)
	if err != nil {
		return "", err
	}
	return upgrade.UnpacksTo(end, end.size, sum)
}

func (s Source) tail(ctx context.Context) (tail, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	answer, err := s.get(ctx, fmt.Sprintf("bytes=-%d", upgrade.TailBytes))
	if err != nil {
		return tail{}, err
	}
	defer answer.Body.Close()
	_, size, _ := strings.Cut(answer.Header.Get("Content-Range"), "/")
	total, err := strconv.ParseInt(size, 10, 64)
	if answer.StatusCode != http.StatusPartialContent || err != nil {
		return tail{}, s.refused(answer)
	}
	end, err := io.ReadAll(io.LimitReader(answer.Body, upgrade.TailBytes))
	if err != nil {
		return tail{}, fmt.Errorf("look at the new version: %w", err)
	}
	return tail{end, total}, nil
}

func (s Source) get(ctx context.Context, part string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL, nil)
	if err != nil {
		return nil, err
	}
	if part != "" {
		r.Header.Set("Range", part)
	}
	answer, err := download.Do(s.Client.Do, r, silentWithin)
	if err != nil {
		return nil, fmt.Errorf("fetch the new version: %w", err)
	}
	return answer, nil
}

func (s Source) refused(answer *http.Response) error {
	return remedy.Wrap(fmt.Errorf("fetch the new version: %s answers %s", s.Name, answer.Status), "%s; it is asked for again every minute", s.Remedy)
}

// tail is a file of which the end is known.
type tail struct {
	end  []byte
	size int64
}

// ReadAt implements io.ReaderAt.
func (t tail) ReadAt(p []byte, off int64) (int, error) {
	off -= t.size - int64(len(t.end))
	if off < 0 || off >= int64(len(t.end)) {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, t.end[off:]), nil
}
