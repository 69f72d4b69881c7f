package supervisor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/pkg/host/daemon"
	"github.com/atollhq/atoll/pkg/ingress/accesslog"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

const (
	tableName      = "routes.json"
	logName        = "proxy.log"
	accessLogName  = "access.log"
	failureLogName = "failed.log"
	maxLogBytes    = accesslog.MaxBytes / 2
)

// loadTable returns an empty table if none is stored.
func loadTable(dir string) (route.Table, error) {
	path := filepath.Join(dir, tableName)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return route.Table{}, nil
	}
	if err != nil {
		return route.Table{}, err
	}
	table, err := route.Parse(data)
	if err != nil {
		return route.Table{}, fmt.Errorf("read %s: %w", path, err)
	}
	return table, nil
}

func storeTable(dir string, data []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	_, err := atomicfile.WriteIfChanged(filepath.Join(dir, tableName), data, 0o600)
	return err
}

func removeTable(dir string) error {
	if err := os.Remove(filepath.Join(dir, tableName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.SyncDir(dir)
}

func (c Config) logFile(name string) daemon.Log {
	return daemon.Log{Path: filepath.Join(c.Dir, name), MaxBytes: maxLogBytes}
}
