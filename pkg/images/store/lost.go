package store

import (
	"context"
	"fmt"
	"os"

	"github.com/containerd/containerd/v2/core/images/archive"
	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/archive/compression"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
)

// labelLost, on an empty lease, names a blob that was dropped as corrupt. That a blob is missing proves no damage: a
// pull skips a layer that is unpacked already.
const labelLost = "atoll.dev/lost"

func lostID(d digest.Digest) string {
	return "atoll-lost-" + digest.FromString(d.String()).Encoded()[:32]
}

func (s *Store) markLost(ctx context.Context, d digest.Digest) error {
	_, err := s.client.LeasesService().Create(ctx, leases.WithID(lostID(d)), leases.WithLabel(labelLost, d.String()))
	if err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("create a lease in containerd: %w", err)
	}
	return nil
}

// Lost returns the blobs that were dropped as corrupt, also before a reboot, until Forget is called for them.
func (s *Store) Lost(ctx context.Context) ([]digest.Digest, error) {
	marks, err := s.client.LeasesService().List(inNamespace(ctx), fmt.Sprintf("labels.%q", labelLost))
	if err != nil {
		return nil, fmt.Errorf("list leases: %w", err)
	}
	lost := make([]digest.Digest, len(marks))
	for i, mark := range marks {
		lost[i] = digest.Digest(mark.Labels[labelLost])
	}
	return lost, nil
}

// Forget takes a blob out of Lost.
func (s *Store) Forget(ctx context.Context, d digest.Digest) {
	s.dropLease(inNamespace(ctx), lostID(d))
}

// WithArchive stores the blobs of an image archive and calls use. It changes no name, and blobs to which no image
// refers by then are collected again.
func (s *Store) WithArchive(ctx context.Context, file string, use func() error) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := compression.DecompressStream(f)
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	defer plain.Close()
	leased, done, err := s.scratch(ctx)
	if err != nil {
		return err
	}
	defer done()
	err = s.Guard(leased, func(ctx context.Context) error {
		defer s.keepSyncing(ctx)()
		_, err := archive.ImportIndex(ctx, s.client.ContentStore(), plain)
		return err
	})
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	return use()
}
