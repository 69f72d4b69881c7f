package selfbackup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

// checksumsKey holds a checksums record. The hub cannot decrypt its archives, so it remembers what it has written.
const checksumsKey = "checksums.json"

type checksums struct {
	Archives []checksum `json:"archives"` // the oldest first
}

type checksum struct {
	Key     string    `json:"key"`
	SHA256  string    `json:"sha256"`
	Read    time.Time `json:"read,omitzero"` // when the archive was last read back
	Damaged bool      `json:"damaged,omitempty"`
}

// readBack verifies the archives that were never read. With a new archive, whose checksum is made, it also verifies the
// one that was read longest ago, so that each is read again while it is kept. Damage is an error until the archive is gone.
func (s *Service) readBack(ctx context.Context, dest store, kept []archive, made checksum) error {
	var record checksums
	if err := dest.load(ctx, checksumsKey, &record); err != nil {
		return fmt.Errorf("read the backups' checksums: %w", err)
	}
	before := slices.Clone(record.Archives)
	sums := slices.DeleteFunc(record.Archives, func(c checksum) bool {
		return c.Key == made.Key || !slices.ContainsFunc(kept, func(a archive) bool { return a.key() == c.Key })
	})
	if made.Key != "" {
		if len(sums) > 0 {
			sums[slices.Index(sums, slices.MinFunc(sums, func(a, b checksum) int { return a.Read.Compare(b.Read) }))].Read = time.Time{}
		}
		sums = append(sums, made)
	}
	var damage, failure error
	for i := range sums {
		c := &sums[i]
		if c.Read.IsZero() {
			if sum, err := dest.sha256(ctx, c.Key); err != nil {
				failure = fmt.Errorf("read back %s: %w", c.Key, err)
			} else {
				c.Read, c.Damaged = s.cfg.Now().UTC(), sum != c.SHA256
			}
		}
		if c.Damaged {
			damage = remedy.Wrap(fmt.Errorf("%s is damaged: its content differs from what the hub wrote", c.Key),
				"check the destination's storage, and delete that file; if it was the newest, the hub then makes a new backup")
		}
	}
	if !slices.Equal(before, sums) {
		if err := dest.save(ctx, checksumsKey, checksums{sums}); err != nil {
			failure = errors.Join(failure, fmt.Errorf("record the backups' checksums: %w", err))
		}
	}
	return cmp.Or(damage, failure)
}

func (s store) sha256(ctx context.Context, key string) (string, error) {
	blob, err := s.Open(ctx, key)
	if err != nil {
		return "", err
	}
	defer func() { _ = blob.Close() }() // only read
	hash := sha256.New()
	_, err = io.Copy(writerFunc(func(p []byte) (int, error) {
		n, _ := hash.Write(p) // never fails
		return n, ctx.Err()
	}), blob)
	return hex.EncodeToString(hash.Sum(nil)), err
}
