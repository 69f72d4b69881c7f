package sitebackup

import (
	"bytes"
	"context"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/releasedtest"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

// releasedKV is read-only.
type releasedKV struct {
	KV
	values map[string][]byte
}

func (kv releasedKV) Get(_ context.Context, key string, _ bool) ([]byte, error) {
	return kv.values["/atoll/backups/"+key], nil
}

func TestBackupsOfTheSecondRelease(t *testing.T) {
	f := releasedtest.Open(t, "882947c5/shop.tar.zst")
	ctx := t.Context()
	schedule, err := load[scheduleRecord](ctx, releasedKV{values: f.Values("/atoll/backups/")}, scheduleKey, false)
	f.Must(err)
	if len(schedule.Last) != 2 || schedule.Newest.IsZero() {
		t.Errorf("the state of backups is %+v", schedule)
	}

	owner, err := age.ParseIdentities(bytes.NewReader(f.Read("owner.key")))
	f.Must(err)
	ticket, err := backup.OpenTicket(f.Read("backups/*/*/ticket"), owner)
	f.Must(err)
	if ticket.Site != releasedtest.Site || ticket.Location != schedule.Location {
		t.Errorf("the ticket is for %s at %s", ticket.Site, ticket.Location)
	}

	repo := repository.Open(backup.Dir(f.Path("backups/"+releasedtest.Site)), ticket.Key, "")
	newest, err := repo.Newest(ctx, time.Time{})
	f.Must(err)
	office := newest.Content(repository.VolumeStream("shop", "data-office-0"))
	if office == nil || len(office.Packs) < 2 {
		t.Fatalf("the office has no incremental backup in %+v", newest)
	}
	data, err := repo.ReadAll(ctx, *office, 16<<20)
	f.Must(err)
	if !bytes.Contains(data, []byte("receipt-0001\n")) || !bytes.Contains(data, []byte("receipt-0002\n")) {
		t.Error("the backup lacks a receipt")
	}
}
