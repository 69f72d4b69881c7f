package repository_test

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/s3"
	"github.com/atollhq/atoll/internal/s3/s3test"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

func TestBucket(t *testing.T) {
	if os.Getenv("ATOLL_SOAK") == "" {
		t.Skip("starts SeaweedFS; set ATOLL_SOAK to run it")
	}
	endpoint, _ := s3test.Start(t)
	for _, name := range []string{"plain", "locked"} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			bucket, err := s3.New(s3.Config{
				URL: endpoint + "/" + name + "/shop", Keys: func() (s3.Keys, error) { return s3.Keys{ID: s3test.ID, Secret: s3test.Secret}, nil },
			})
			f.must(err)
			f.dest.Destination, f.keep.Last = backup.Bucket{S3: bucket}, 1
			if _, err := repository.SealedTicket(t.Context(), f.dest, f.key.ID()); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("a missing object: %v", err)
			}
			v := newSparse(64 << 20)
			v.fill(f.random, 0, 3000)
			f.dest.cut, f.dest.changesLeft = true, 4
			if _, err := f.try(v); !errors.Is(err, errCut) {
				t.Fatal(err)
			}
			interrupted := f.dest.arrived // varies, because the size of a pack follows the speed of the upload
			f.dest.cut = false
			f.newLeader()
			f.save(v)
			resumed := f.dest.up
			v.fill(f.random, 7, 2)
			f.save(v)
			t.Logf("of %d bytes, the resumed backup uploads %d, and a change of 8192 bytes %d", 3000*block, resumed, f.dest.up)
			if interrupted < 100*block || interrupted+resumed > 3030*block || f.dest.up > 3*block {
				t.Error("that is too much")
			}

			f.newLeader()
			names, err := f.repo.Names(t.Context())
			f.must(err)
			b, err := f.repo.Newest(t.Context(), time.Time{})
			f.must(err)
			restored := newSparse(v.size)
			f.must(f.repo.Restore(t.Context(), b.Volumes[0].Content, restored))
			if len(names) != 1 || restored.fingerprint() != v.fingerprint() {
				t.Errorf("the backups are %v, and the content is equal: %v", names, restored.fingerprint() == v.fingerprint())
			}
		})
	}
}
