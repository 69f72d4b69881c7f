package diagnose

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// FileName is the default name of the archive of a node or site.
func FileName(subject string, now time.Time) string {
	return fmt.Sprintf("atoll-diagnose-%s-%s.tar.gz", subject, now.UTC().Format("20060102-150405"))
}

// Deliver prints the summary and saves the archive in file, or writes it to out for "-". The summary comes first, so
// that a full disk does not hide the finding that the disk is full.
func (a Archive) Deliver(file string, out, errOut io.Writer) error {
	if file == "-" {
		if _, err := io.WriteString(errOut, a.Report.Summary()); err != nil {
			return err
		}
		return a.Write(out)
	}
	if _, err := io.WriteString(out, a.Report.Summary()); err != nil {
		return err
	}
	var data bytes.Buffer
	if err := a.Write(&data); err != nil {
		return err
	}
	if err := replace(file, data.Bytes()); err != nil {
		return remedy.Wrap(fmt.Errorf("save the archive: %w", err),
			"name a file on another disk with --to, such as /run/diagnose.tar.gz, or use `--to -` for standard output")
	}
	_, err := fmt.Fprintf(errOut, "\nWrote %s (%s).\n", file, prose.Bytes(data.Len()))
	return err
}

// replace leaves no partial file, and gives the file mode 0600 even if it existed.
func replace(file string, data []byte) error {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return os.WriteFile(file, data, 0o600) // a rename by root would replace /dev/null
	}
	f, err := os.CreateTemp(filepath.Dir(file), ".atoll-diagnose-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	if _, err := f.Write(data); err != nil {
		_ = f.Close()
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	return os.Rename(f.Name(), file)
}
