package archive

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// Stored returns an archive that this Fetcher has unpacked before, for a caller that has no address.
func (f *Fetcher) Stored(checksum string) (fs.FS, error) {
	dir := filepath.Join(f.dir, strings.TrimPrefix(checksum, "sha256:"))
	_, err := os.Stat(dir)
	if err != nil || !checksumForm.MatchString(checksum) {
		return nil, remedy.Wrap(fmt.Errorf("the archive %s is not stored here", checksum), "push its files as a new commit")
	}
	_ = os.Chtimes(dir, time.Time{}, time.Now()) // the hub collects by last use
	return os.DirFS(dir), nil
}
