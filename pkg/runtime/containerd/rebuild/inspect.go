package rebuild

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// smallestBytes is the size of a new database: four pages.
const smallestBytes = 4 * 4096

// Inspect writes to out what is wrong with a bbolt file, and nothing if the file is sound. An error means that it cannot
// tell. It needs a process of its own, because bbolt crashes over a damaged page in goroutines that no caller can guard.
func Inspect(ctx context.Context, file string, out io.Writer) error {
	debug.SetMaxStack(16 << 20) // pages that refer to each other in a circle
	size, err := readWhole(file)
	if err != nil {
		return err
	}
	wrong := fmt.Errorf("it has only %d bytes", size)
	if size >= smallestBytes {
		db, err := openReadOnly(file)
		switch {
		case errors.Is(err, bolterrors.ErrInvalid), errors.Is(err, bolterrors.ErrChecksum):
			wrong = err
		case err != nil:
			return err
		default: // the process ends without closing it: a check that is cut short still reads
			if wrong = checkPages(db, size); wrong == nil {
				wrong = checkRecords(namespaces.WithNamespace(ctx, namespace), db)
			}
		}
	}
	if wrong == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	_, err = fmt.Fprintln(out, wrong)
	return err
}

// readWhole meets the disk's errors as errors. Through bbolt's mapping they would look like damage.
func readWhole(file string) (int64, error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }()
	return io.Copy(io.Discard, f)
}

func openReadOnly(file string) (*bolt.DB, error) {
	return bolt.Open(file, 0, &bolt.Options{ReadOnly: true, Timeout: 5 * time.Second})
}

func checkPages(db *bolt.DB, fileBytes int64) error {
	tx, err := db.Begin(false)
	if err != nil {
		return err
	}
	if tx.Size() > fileBytes {
		return fmt.Errorf("it has %d of %d bytes", fileBytes, tx.Size())
	}
	for err := range tx.Check() {
		if !strings.HasSuffix(err.Error(), "unreachable unfreed") { // only wastes a page
			return err
		}
	}
	return tx.Rollback()
}

// checkRecords decodes what containerd has to decode at its start. Long records continue on pages without a header, which
// checkPages does not read. A snapshotter's database has no such records.
func checkRecords(ctx context.Context, file *bolt.DB) error {
	db := metadata.NewDB(file, nil, nil)
	_, imagesErr := metadata.NewImageStore(db).List(ctx)
	_, containersErr := metadata.NewContainerStore(db).List(ctx)
	sandboxes, err := metadata.NewSandboxStore(db).List(ctx)
	for _, s := range sandboxes {
		if record := s.Extensions["metadata"]; record != nil && !json.Valid(record.GetValue()) {
			return fmt.Errorf("the record of sandbox %s is unreadable", s.ID)
		}
	}
	return errors.Join(imagesErr, containersErr, err)
}
