package selfbackup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// reserveBytes of the hub's disk are left to its databases.
const reserveBytes = 512 << 20

// prepare returns the destination with a spool.
func (s *Service) prepare(work string) (store, error) {
	dest, onHubDisk := s.dest, true
	if dest.dir == "" {
		dest.spool = filepath.Join(work, spoolDir)
	} else {
		var there, here unix.Stat_t
		// Not created: a missing directory is most likely a disk that is not mounted.
		if err := unix.Stat(dest.dir+"/.", &there); err != nil {
			return dest, remedy.Wrap(fmt.Errorf("open %s: %w", dest.dir, err), "create or mount the directory of --hub-backup")
		}
		onHubDisk = unix.Stat(s.cfg.DataDir, &here) == nil && here.Dev == there.Dev
		s.update(func(st *hubapi.HubBackup) { st.SameDisk = onHubDisk })
	}
	if onHubDisk {
		dest.room = s.checkRoom
	}
	if err := empty(work); err != nil {
		return dest, err
	}
	return dest, os.MkdirAll(dest.spool, 0o700)
}

// empty removes what an attempt that was cut off has left.
func empty(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return os.Mkdir(dir, 0o700)
}

func (s *Service) checkRoom() error {
	free, err := s.cfg.FreeBytes(s.cfg.DataDir)
	if err == nil && free < reserveBytes {
		return remedy.Wrap(errors.New("the backup would leave less than "+prose.Bytes(reserveBytes)+" of the hub's disk"),
			"free space on the hub, or add --hub-backup-skip images; a backup for a bucket is first written to the data directory")
	}
	return err
}

func freeBytes(dir string) (int64, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	return int64(fs.Bavail) * int64(fs.Bsize), err //nolint:unconvert // the types differ between architectures
}
