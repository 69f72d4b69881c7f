package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/report"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

const (
	// stagePatience is how long Stage waits for a volume before it says why. After each error the kubelet doubles a pause
	// of up to two minutes, in which it would miss the moment at which the volume becomes free.
	stagePatience = 25 * time.Second
	stagePoll     = 250 * time.Millisecond
	// unmountTimeout is for writing back what a pod has left in the page cache.
	unmountTimeout = time.Minute
)

// Stage implements csi.Mounter.
func (c *Controller) Stage(ctx context.Context, id, path string, options []string) error {
	if err := c.awaitContent(ctx, id); err != nil {
		return err
	}
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	return c.stage(ctx, id, path, options)
}

func (c *Controller) stage(ctx context.Context, id, path string, options []string) error {
	// After a restart of atoll the kubelet stages everything again, which must work without quorum too.
	if m, found, err := c.mountAt(ctx, id, path); err != nil || (found && !m.Broken) {
		return err
	}
	began := time.Now()
	e, err := c.awaitOwnership(ctx, id)
	if err != nil {
		return err
	}
	opening := time.Since(began)
	request := supervisor.MountRequest{Volume: e.Record.ID, Dir: path, Options: options, Repair: e.Repair}
	if !e.Record.Formatted {
		request.Formatted = func(ctx context.Context) error {
			return c.updateOwned(ctx, e, func(e *catalog.Entry) { e.Record = e.Record.WithFormatted() })
		}
	}
	// A repair can take longer than the kubelet waits, and would never finish if it ended with the call.
	if e.Repair {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), time.Hour)
		defer cancel()
	}
	err = c.replicator.Mount(ctx, request)
	if errors.Is(err, ext4.ErrDamaged) {
		err = remedy.Instead(err, "restore a backup, or accept the loss of damaged files: `atoll volume repair %s`", id)
		c.setFailure(e.Record.ID, err)
	}
	if err != nil {
		return err
	}
	c.setFailure(e.Record.ID, nil)
	c.ungrown.Delete(id)
	c.log.Info("volume mounted", "volume", id, "took", time.Since(began).Round(time.Millisecond), "opening", opening.Round(time.Millisecond))
	if err := openRoot(path); err != nil {
		c.log.Warn("a new volume is writable by root only", "volume", id, "err", err)
	}
	if e.Repair {
		return c.updateOwned(ctx, e, func(e *catalog.Entry) { e.Repair = false })
	}
	return nil
}

func (c *Controller) updateOwned(ctx context.Context, e catalog.Entry, change func(*catalog.Entry)) error {
	_, err := c.catalog.Update(ctx, e.ID, func(now *catalog.Entry) error {
		if now.Record.ID != e.Record.ID || now.Record.Owner != c.cfg.Node {
			return fmt.Errorf("volume %s has moved to another node", e.ID)
		}
		change(now)
		return nil
	})
	return err
}

// awaitOwnership makes this node the owner, marks the volume as mounted, and returns when its engine serves.
func (c *Controller) awaitOwnership(ctx context.Context, id string) (e catalog.Entry, err error) {
	for deadline := time.Now().Add(stagePatience); ; retry.Sleep(ctx, stagePoll) {
		e, err = c.take(ctx, id)
		if err == nil {
			short, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, err = c.replicator.Await(short, func(s supervisor.State) bool {
				state := s.Volumes[e.Record.ID].Engine
				return state != nil && state.Phase == engine.Serving
			})
			if cancel(); err != nil {
				err = c.whyNotOpen(e)
			}
		}
		if err == nil || errors.Is(err, api.ErrNotFound) || errors.Is(err, api.ErrInvalid) || ctx.Err() != nil || time.Now().After(deadline) {
			return e, err
		}
	}
}

func (c *Controller) take(ctx context.Context, id string) (catalog.Entry, error) {
	return c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		switch {
		case e.Snapshot:
			return remedy.Wrap(api.Errorf(api.ErrInvalid, "%s is a snapshot and cannot be mounted", id), "create a claim with the snapshot as its data source")
		case e.Filling():
			return errFilling(id)
		case e.TiedTo != "" && e.TiedTo != c.cfg.Node:
			return remedy.Wrap(api.Errorf(api.ErrInvalid, "volume %s has its only copy on %s", id, e.TiedTo), "let the pod run on %s", e.TiedTo)
		}
		// A fenced owner's pods never run again, even if the node is back and has not unmounted the volume yet.
		owner, err := c.objects.Nodes.Get(e.Record.Owner)
		inUse := e.Mounted && (err != nil || !outOfService(owner))
		if err := placement.CheckTakeover(e.Record, inUse, c.observe(c.catalog.Cached()).Servers, c.cfg.Node); err != nil {
			return err
		}
		e.Record, e.Mounted = e.Record.WithOwner(c.cfg.Node), true
		return nil
	})
}

func (c *Controller) whyNotOpen(e catalog.Entry) error {
	if err := c.replicator.State().Problem.Err(); err != nil {
		return err
	}
	v := c.describe(c.catalog.Cached(), e)[0]
	if v.Problem == nil {
		return fmt.Errorf("volume %s is still being opened", report.NameOf(v))
	}
	return problemOf(v)
}

// openRoot gives a file system that mke2fs has just made the root of a local-path volume: writable by any user, and
// empty, since PostgreSQL and MySQL refuse to initialise a directory that holds lost+found.
func openRoot(dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	names, _ := root.Readdirnames(2) // an empty directory ends with io.EOF
	info, err := root.Stat()
	if err != nil || info.Mode().Perm() != 0o755 || len(names) != 1 || names[0] != "lost+found" {
		return err
	}
	if err := unix.Rmdir(filepath.Join(dir, names[0])); errors.Is(err, unix.ENOTEMPTY) || errors.Is(err, unix.EROFS) {
		return nil
	} else if err != nil {
		return err
	}
	return root.Chmod(0o777)
}

// mountAt returns the topmost mount of a volume on path. It does not touch path itself, which may fail all I/O.
func (c *Controller) mountAt(ctx context.Context, id, path string) (top supervisor.Mount, found bool, err error) {
	if _, err := c.replicator.Await(ctx, func(s supervisor.State) bool { return s.Known }); err != nil {
		return top, false, fmt.Errorf("wait for the replicator: %w", err)
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(filepath.Clean(path)))
	if errors.Is(err, fs.ErrNotExist) {
		return top, false, nil
	} else if err != nil {
		return top, false, err
	}
	mounts, err := c.replicator.Mounts()
	for _, m := range mounts {
		if m.Dir == filepath.Join(parent, filepath.Base(path)) && catalog.VolumeID(m.Volume) == id {
			top, found = m, true
		}
	}
	return top, found, err
}

// Unstage implements csi.Mounter.
func (c *Controller) Unstage(ctx context.Context, id, path string) error {
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	return c.unstage(ctx, id, path)
}

func (c *Controller) unstage(ctx context.Context, id, path string) error {
	if err := c.unmount(ctx, id, path); err != nil {
		return err
	}
	// A deletion may follow at once. Without quorum the reconciling loop does this later.
	if e, _ := c.catalog.Cached().Find(id); e.Mounted && c.cfg.Quorum() {
		if err := c.clearMounted(ctx, id); err != nil {
			c.log.Debug("volume not released yet", "volume", id, "err", err)
		}
	}
	return nil
}

func (c *Controller) unmount(ctx context.Context, id, path string) error {
	m, found, err := c.mountAt(ctx, id, path)
	if err != nil || !found {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unmountTimeout)
	defer cancel()
	return c.replicator.Unmount(ctx, m.Volume, path)
}

// clearMounted needs the volume's lock, or it could undo a Stage that has not attached the volume yet.
func (c *Controller) clearMounted(ctx context.Context, id string) error {
	_, err := c.catalog.Update(ctx, id, func(e *catalog.Entry) error {
		if state := c.replicator.State(); e.Record.Owner == c.cfg.Node && state.Known && state.Volumes[e.Record.ID].Attachment == "" {
			e.Mounted = false
		}
		return nil
	})
	return err
}

// Publish implements csi.Mounter.
func (c *Controller) Publish(ctx context.Context, id string, p api.Publication) error {
	if err := c.awaitContent(ctx, id); err != nil {
		return err
	}
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	switch m, published, failed := c.mountAt(ctx, id, p.Target); {
	case failed != nil:
		err = failed
	case !published:
		err = c.bind(ctx, id, p)
	case m.Broken: // a fresh mount here would hide that the pod's containers still have the broken one
		err = fmt.Errorf("volume %s has failed under this pod, which is being replaced", id)
	}
	if err == nil && p.ReadOnly {
		return makeReadOnly(p.Target)
	}
	return err
}

func (c *Controller) bind(ctx context.Context, id string, p api.Publication) error {
	staged, _, err := c.mountAt(ctx, id, p.StagingPath)
	mounts, listErr := c.replicator.Mounts()
	if err := errors.Join(err, listErr); err != nil {
		return err
	}
	shared := slices.ContainsFunc(mounts, func(m supervisor.Mount) bool { return m.Volume == staged.Volume && m.Dir != staged.Dir && !m.Broken })
	if shared && p.Exclusive {
		return api.Errorf(api.ErrInUse, "volume %s is for one pod at a time, and another has it mounted", id)
	}
	// The kubelet does not stage a volume again for a pod that quickly replaces another on the same node. That is needed
	// if the mount is broken, or if the file system waits to grow.
	if _, ungrown := c.ungrown.Load(id); ungrown && !shared {
		if err := c.unmount(ctx, id, p.StagingPath); err != nil {
			return err
		}
	}
	if err := c.stage(ctx, id, p.StagingPath, p.Options); err != nil {
		return err
	}
	if err := os.MkdirAll(p.Target, 0o750); err != nil {
		return err
	}
	if err := unix.Mount(p.StagingPath, p.Target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind volume %s to %s: %w", id, p.Target, err)
	}
	return nil
}

func makeReadOnly(target string) error {
	var stat unix.Statfs_t
	err := unix.Statfs(target, &stat)
	if err == nil {
		// A remount clears the flags that it does not name. These have the same values in statfs and in mount.
		keep := uintptr(stat.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		err = unix.Mount("", target, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY|keep, "")
	}
	if err != nil {
		return fmt.Errorf("make %s read-only: %w", target, err)
	}
	return nil
}

// Unpublish implements csi.Mounter.
func (c *Controller) Unpublish(ctx context.Context, id, target string) error {
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.unmount(ctx, id, target); err != nil {
		return err
	}
	if err := unix.Rmdir(target); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove %s: %w", target, err)
	}
	return nil
}

func (c *Controller) soundMount(ctx context.Context, id, path string) (supervisor.Mount, error) {
	m, found, err := c.mountAt(ctx, id, path)
	switch {
	case err == nil && !found:
		err = api.Errorf(api.ErrNotFound, "volume %s is not mounted at %s", id, path)
	case err == nil && m.Broken:
		err = fmt.Errorf("volume %s fails all I/O at %s", id, path)
	}
	return m, err
}

// Expand implements csi.Mounter.
func (c *Controller) Expand(ctx context.Context, id, path string) (int64, error) {
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return 0, err
	}
	defer unlock()
	m, err := c.soundMount(ctx, id, path)
	if err != nil {
		return 0, err
	}
	e, err := c.catalog.Read(ctx, id)
	if err != nil {
		return 0, err
	}
	size, err := c.replicator.Expand(ctx, m.Volume, e.Record.Size)
	if errors.Is(err, ext4.ErrNotOnline) { // with this code the kubelet lets the pod run, and tries again at the next mount
		c.ungrown.Store(id, true)
		err = api.Errorf(api.ErrInUse, "%s", api.Sentence(err))
	}
	return size, err
}

// Usage implements csi.Mounter.
func (c *Controller) Usage(ctx context.Context, id, path string) (api.Usage, error) {
	if _, err := c.soundMount(ctx, id, path); err != nil {
		return api.Usage{}, err
	}
	u, err := ext4.Stat(path)
	return usageOf(u), err
}

// WithMounted implements migrate.Volumes.
func (c *Controller) WithMounted(ctx context.Context, id string, use func(dir string) error) error {
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	dir := filepath.Join(c.cfg.RunDir, id)
	if err := os.MkdirAll(c.cfg.RunDir, 0o700); err != nil {
		return err
	}
	if err := c.stage(ctx, id, dir, nil); err != nil {
		return err
	}
	err = errors.Join(use(dir), c.unstage(ctx, id, dir))
	_ = unix.Rmdir(dir) // fails while mounted; the directory is gone after a reboot in any case
	return err
}

// unmountAbandoned ends the mounts that a WithMounted of an earlier process has left.
func (l *siteLoop) unmountAbandoned(ctx context.Context, mounts []supervisor.Mount) (err error) {
	for _, m := range mounts {
		id := catalog.VolumeID(m.Volume)
		if m.Dir != filepath.Join(l.cfg.RunDir, id) {
			continue
		}
		if unlock, _ := l.locks.try(id); unlock != nil {
			short, cancel := context.WithTimeout(ctx, interval)
			err = errors.Join(err, l.unstage(short, id, m.Dir))
			cancel()
			unlock()
		}
	}
	return err
}
