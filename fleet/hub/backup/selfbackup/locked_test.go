package selfbackup_test

import (
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/hub/backup/selfbackup"
)

func TestLockedObjectsAreDeletedLater(t *testing.T) {
	w := newWorld(t)
	locked := true
	selfbackup.Lock(w.service, &locked)
	w.write(repo+"pack-2", repo+"backup-2")
	must(t, w.after(0))
	w.remove(repo+"pack-1", repo+"backup-1")
	for range 3 {
		must(t, w.after(time.Hour))
	}
	w.want("hub/", "0000 0100 0200 0300")
	locked = false
	must(t, w.after(time.Hour))
	w.want("hub/", "0300 0400")
	w.want("site-backups/", "backup-2 pack-2")
}
