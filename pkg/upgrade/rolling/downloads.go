package rolling

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"

	"github.com/atollhq/atoll/internal/download"
	"github.com/atollhq/atoll/pkg/upgrade"
)

// DownloadsSuffix follows Path, or Path/on/NODE. PUT ?sum= is Downloads.Put there, and POST ?keep=&keep= is
// Downloads.Keep. Older servers answer 404.
const DownloadsSuffix = "/downloads"

// Downloads keeps staged binaries as they were published, each under the SHA-256 of its file. Nothing runs them there.
// They are apart from the Shelf, which the Controller clears of all that the active ClusterVersion does not name.
type Downloads Shelf

var validSum = regexp.MustCompile(`^[0-9a-f]{64}$`)

func (d Downloads) size(name string) int64 {
	info, err := os.Stat(filepath.Join(d.Dir, name))
	if err != nil {
		return 0
	}
	return info.Size()
}

// source serves a staged binary, so that an upgrade needs no uplink. A damaged copy counts as none.
func (d Downloads) source(sum string) (Source, bool) {
	if d.Dir == "" || !validSum.MatchString(sum) {
		return Source{}, false
	}
	got, err := upgrade.Sum(filepath.Join(d.Dir, sum))
	client := &http.Client{Transport: http.NewFileTransport(http.Dir(d.Dir))}
	return Source{client, "file:///" + sum, d.Dir, "check the disk"}, err == nil && got == sum
}

// Keep removes all other binaries, and returns those of sums that are here.
func (d Downloads) Keep(sums []string) (present []string, err error) {
	names := map[string]bool{}
	for _, sum := range sums {
		names[sum], names[sum+partSuffix] = true, true
		if validSum.MatchString(sum) && d.size(sum) > 0 {
			present = append(present, sum)
		}
	}
	return present, Shelf(d).keep(names)
}

// Put stores a binary that another server has downloaded. Errors: upgrade.ErrNotIt.
func (d Downloads) Put(sum string, from io.Reader) error {
	if !validSum.MatchString(sum) {
		return fmt.Errorf("%w: %.80q is not a SHA-256", upgrade.ErrNotIt, sum)
	}
	if err := errors.Join(os.MkdirAll(d.Dir, 0o700), d.Room()); err != nil {
		return err
	}
	file, err := download.Open(filepath.Join(d.Dir, sum+partSuffix), 0)
	if err != nil {
		return err
	}
	if _, err := io.Copy(file, io.LimitReader(from, mostBytes)); err != nil {
		return errors.Join(err, file.Close())
	}
	if got, err := file.SHA256(); err != nil || got != sum {
		return errors.Join(upgrade.ErrNotIt, err, file.Discard())
	}
	if err := file.Close(); err != nil {
		return err
	}
	return Shelf(d).finish(sum, sum)
}
