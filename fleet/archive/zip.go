package archive

import (
	"archive/zip"
	"errors"
	"fmt"
	"os"

	getter "github.com/hashicorp/go-getter/v2"
)

var errZipEntry = errors.New("cannot open the zip entry")

// checkedZip opens every entry first, because go-getter v2.2.5 panics on an entry that cannot be opened.
type checkedZip struct{ getter.Decompressor }

// Decompress implements getter.Decompressor.
func (c checkedZip) Decompress(to, from string, dir bool, umask os.FileMode) error {
	archive, err := zip.OpenReader(from)
	if err != nil {
		return err
	}
	defer archive.Close()
	for _, file := range archive.File {
		if file.FileInfo().IsDir() {
			continue
		}
		entry, err := file.Open()
		if err != nil {
			return fmt.Errorf("%w %q: %w", errZipEntry, file.Name, err)
		}
		_ = entry.Close()
	}
	return c.Decompressor.Decompress(to, from, dir, umask)
}
