package imagefetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/download"
)

// The uplink idles for a round trip between two requests, so a fast one gets longer ranges.
const (
	minRangeBytes = 8 << 20
	maxRangeBytes = 64 << 20
	rangeTime     = 4 * time.Second
)

// nextRangeBytes returns what would take rangeTime at the speed of the last range.
func nextRangeBytes(lastBytes int64, took time.Duration) int64 {
	return min(max(lastBytes*int64(rangeTime)/int64(max(took, 1)), minRangeBytes), maxRangeBytes)
}

const (
	partialSuffix = ".partial"
	pausedSuffix  = ".paused"
)

var errMismatch = errors.New("the download does not match its digest")

// transfer is one blob or delta on its way into a file.
type transfer struct {
	path     string // at the hub
	file     string // exists only when complete and verified
	digest   wire.Digest
	size     int64
	progress func(done, total int64)
}

// stored returns how many bytes earlier calls have left on disk.
func (d transfer) stored() int64 {
	for _, suffix := range []string{"", partialSuffix, pausedSuffix} {
		if info, err := os.Stat(d.file + suffix); err == nil {
			return info.Size()
		}
	}
	return 0
}

// resume opens the partial file. After a power cut, its end may hold zeros, so what follows the last sync is fetched
// again. A download that stops in good order is synced and renamed to NAME.paused, and loses nothing: a slow uplink
// that drops between any two syncs still makes progress.
func (d transfer) resume() (*download.File, error) {
	keep := d.size
	if err := os.Rename(d.file+pausedSuffix, d.file+partialSuffix); errors.Is(err, fs.ErrNotExist) {
		keep = max(0, min(d.stored(), d.size)-1) / download.SyncBytes * download.SyncBytes
	} else if err != nil {
		return nil, err
	}
	file, err := download.Open(d.file+partialSuffix, keep)
	if err != nil {
		return nil, err
	}
	// The directory is synced so that a file that has grown since cannot come back under the name of a paused one.
	if err := atomicfile.SyncDir(filepath.Dir(d.file)); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

func (c *Client) download(ctx context.Context, d transfer) error {
	if info, err := os.Stat(d.file); err == nil && info.Size() == d.size {
		d.progress(d.size, d.size)
		return nil
	}
	file, err := d.resume()
	if err != nil {
		return err
	}
	file.Progress = func(done int64) { d.progress(done, d.size) }
	file.Progress(file.Size())
	for rangeBytes := int64(minRangeBytes); file.Size() < d.size; {
		began := time.Now()
		err := c.downloadRange(ctx, d, file, rangeBytes)
		if err != nil {
			return errors.Join(err, file.CloseAs(d.file+pausedSuffix))
		}
		rangeBytes = nextRangeBytes(rangeBytes, time.Since(began))
	}
	if sum, err := file.SHA256(); err != nil || sum != d.digest.Hex() {
		return errors.Join(cmp.Or(err, errMismatch), file.Discard())
	}
	return file.CloseAs(d.file)
}

func (c *Client) downloadRange(ctx context.Context, d transfer, file *download.File, rangeBytes int64) error {
	end := min(file.Size()+rangeBytes, d.size)
	return c.get(ctx, d.path, fmt.Sprintf("bytes=%d-%d", file.Size(), end-1), func(answer *http.Response) error {
		err := file.Append(answer, end)
		if (err == nil && file.Size() < end) || errors.Is(err, io.ErrUnexpectedEOF) {
			return errors.New("the connection to the hub was interrupted")
		}
		return err
	})
}
