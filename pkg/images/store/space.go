package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/network/peers"
)

// ErrNoSpace means that an image does not fit on a node's disk.
var ErrNoSpace = peers.Sentinel("space", "too little disk space")

const (
	// evictionPercent is the free space and the free inodes below which the kubelet evicts pods.
	evictionPercent = 5
	// The margin above that is the larger of these. It covers what a fast disk writes between two checks.
	marginPercent = 2
	marginBytes   = 128 << 20
	syncEvery     = 250 * time.Millisecond
	checkEvery    = 50 * time.Millisecond
)

type disk struct{ totalBytes, freeBytes, totalInodes, freeInodes int64 }

func statDisk(dir string) (disk, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return disk{}, fmt.Errorf("measure the free space of %s: %w", dir, err)
	}
	return disk{int64(fs.Blocks) * fs.Frsize, int64(fs.Bavail) * fs.Frsize, int64(fs.Files), int64(fs.Ffree)}, nil
}

// syncDisk only paces writes, so a failure loses nothing.
func (s *Store) syncDisk() {
	if fd, err := unix.Open(s.cfg.Root, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		_, _ = unix.Syncfs(fd), unix.Close(fd)
	}
}

// keepSyncing paces what containerd writes, until stop is called. containerd syncs a layer only at its end, and
// flushing gigabytes at once stalls the datastore's log on the same disk.
func (s *Store) keepSyncing(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var syncing sync.WaitGroup
	syncing.Go(func() {
		for range loop.Every(ctx, syncEvery) {
			s.syncDisk()
		}
	})
	return func() {
		cancel()
		syncing.Wait()
	}
}

// spare returns how many bytes staging may write.
func (d disk) spare() int64 {
	if d.freeInodes < d.totalInodes/100*(evictionPercent+marginPercent) {
		return 0
	}
	return max(0, d.freeBytes-d.totalBytes/100*evictionPercent-max(d.totalBytes/100*marginPercent, marginBytes))
}

// Spare returns how many bytes staging may still write. It is 0 if the disk cannot be measured.
func (s *Store) Spare() int64 {
	d, _ := s.disk()
	return d.spare()
}

// NoSpace returns the error for a need that exceeds Spare.
func (s *Store) NoSpace(needBytes int64) error {
	// Two digits, because the text goes to the hub whenever it changes, and free space never stands still.
	spare, unit := s.Spare()/1e6, int64(1)
	for ; spare >= 100; spare /= 10 {
		unit *= 10
	}
	return remedy.Wrap(
		fmt.Errorf("%w on node %s: at least %.1f MB are needed, and %d MB can be used without evicting pods",
			ErrNoSpace, s.cfg.Node, float64(needBytes)/1e6, spare*unit),
		"free space or inodes on the file system of %s on node %s; staging continues by itself", s.cfg.Root, s.cfg.Node)
}

// Demand is what a node is about to write.
type Demand struct {
	Fetch  []Layer `json:"fetch,omitempty"`  // stored only
	Unpack []Layer `json:"unpack,omitempty"` // stored and unpacked
	// Download is set on the node that fetches from the hub, where each layer passes through a file.
	Download bool `json:"download,omitempty"`
}

// MostBytes is an upper bound of Need, whatever the node has already.
func (d Demand) MostBytes() (sum int64) {
	for _, l := range slices.Concat(d.Fetch, d.Unpack) {
		sum += 2 * l.Size
	}
	return sum
}

// Need returns the least number of bytes that d takes. Manifests do not say how large a layer is when unpacked, and a
// guess would refuse model files, which do not shrink. Guard stops the rest.
func (s *Store) Need(ctx context.Context, d Demand) (int64, error) {
	var blobs, snapshots, largest int64
	seen := map[digest.Digest]bool{}
	for _, l := range slices.Concat(d.Fetch, d.Unpack) {
		if seen[l.Digest] {
			continue
		}
		seen[l.Digest] = true
		if _, err := s.Encoding(ctx, l); errors.Is(err, ErrMissing) {
			blobs += max(0, l.Size-s.partial(ctx, l.Digest))
			largest = max(largest, l.Size)
		} else if err != nil {
			return 0, err
		}
	}
	clear(seen)
	for _, l := range d.Unpack {
		if !seen[l.ChainID] && !s.Unpacked(ctx, l) {
			snapshots += l.Size
		}
		seen[l.ChainID] = true
	}
	if d.Download { // the file is gone before anything is unpacked
		snapshots = max(snapshots, largest)
	}
	return blobs + snapshots, nil
}

// partial returns how much of a blob is on the disk already.
func (s *Store) partial(ctx context.Context, d digest.Digest) (sizeBytes int64) {
	download, _ := s.DownloadOf(d)
	sizeBytes = download.Size
	// The references of this package's ingests and of containerd's pulls both end in the digest.
	ingests, _ := s.client.ContentStore().ListStatuses(inNamespace(ctx), fmt.Sprintf("ref~=%q", d.Encoded()+"$"))
	for _, ingest := range ingests {
		sizeBytes = max(sizeBytes, ingest.Offset)
	}
	return sizeBytes
}

// MakeRoom returns ErrNoSpace if needBytes do not fit even after the released images have been removed.
func (s *Store) MakeRoom(ctx context.Context, needBytes int64) error {
	if needBytes <= s.Spare() {
		return nil
	}
	holds, err := s.Holds(ctx)
	if err != nil {
		return err
	}
	containers, err := s.runtime.ListContainers(ctx, &cri.ListContainersRequest{})
	if err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	for _, h := range slices.Backward(holds) {
		if h.Pinned {
			continue
		}
		if err := s.remove(inNamespace(ctx), h, containers.GetContainers()); err != nil {
			return fmt.Errorf("remove released image %s: %w", h.Name, err)
		}
		if needBytes <= s.Spare() {
			return nil
		}
	}
	return s.NoSpace(needBytes)
}

// remove deletes a released image under all its names, as the kubelet would, unless something still uses it.
func (s *Store) remove(ctx context.Context, h Hold, containers []*cri.Container) error {
	config, err := h.record.Config(ctx, s.client.ContentStore(), nil)
	if err != nil { // the manifest was corrupt, so the CRI does not know the image
		return s.client.ImageService().Delete(ctx, h.record.Name, images.SynchronousDelete())
	}
	id := config.Digest.String()
	uses := func(c *cri.Container) bool { return c.GetImageId() == id || c.GetImageRef() == id }
	if status := s.status(ctx, Name(id)); status == nil || status.GetPinned() || slices.ContainsFunc(containers, uses) {
		return nil
	}
	_, err = s.images.RemoveImage(ctx, &cri.RemoveImageRequest{Image: &cri.ImageSpec{Image: id}})
	return err
}

// Guard runs write, and cancels it before the disk is so full that the kubelet evicts pods. Guard then returns
// ErrNoSpace, without a message for people.
func (s *Store) Guard(ctx context.Context, write func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		for range loop.Every(ctx, checkEvery) {
			if s.Spare() == 0 {
				cancel(ErrNoSpace)
			}
		}
	})
	err := write(ctx)
	if err != nil && (errors.Is(context.Cause(ctx), ErrNoSpace) || errors.Is(err, unix.ENOSPC)) {
		return ErrNoSpace
	}
	return err
}
