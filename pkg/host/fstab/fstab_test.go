package fstab_test

import (
	"errors"
	"os"
	"testing"

	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/pkg/host/fstab"
)

func TestMissing(t *testing.T) {
	const table = "# comment\nUUID=1 / ext4 defaults 0 1\nnas:/a /mnt/nas nfs nofail 0 0\nUUID=2 none swap sw 0 0\nnas:/b /mnt/my\\040share/ nfs nofail 0 0\n"
	const root = "/dev/vda1 / ext4 rw 0 0\n"
	for _, row := range []struct{ dir, now, want string }{
		{"/mnt/nas", root, "/mnt/nas"},
		{"/mnt/nas/shop", root, "/mnt/nas"},
		{"/mnt/nas/shop", root + "nas:/a /mnt/nas nfs4 rw 0 0\n", ""},
		{"/mnt/nasty", root, ""},
		{"/mnt/my share", root, "/mnt/my share"},
		{"/srv", root, ""},
	} {
		if got := (fstab.Mounts{Wanted: fstab.Points(table), Mounted: fstab.Points(row.now)}).Missing(row.dir); got != row.want {
			t.Errorf("%s: %q is missing, want %q", row.dir, got, row.want)
		}
	}
}

func TestLinksAreFollowed(t *testing.T) {
	disk, links := t.TempDir(), t.TempDir()
	checktest.NoError(t, errors.Join(os.Symlink(disk+"/atoll", links+"/data"), os.Symlink(disk, links+"/srv")))
	if got := (fstab.Mounts{Wanted: []string{disk}}).Missing(links + "/data"); got != disk {
		t.Errorf("for a link to the missing disk, %q is missing", got)
	}
	if got := (fstab.Mounts{Wanted: []string{links + "/srv"}, Mounted: []string{disk}}).Missing(links + "/srv/atoll"); got != "" {
		t.Errorf("%q is missing, although it is a link to a mount point", got)
	}
}
