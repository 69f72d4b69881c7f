package claimfiles_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/cli/claimfiles"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

var must = checktest.NoError

// image returns a file system with the file db/sales, after some commands of debugfs.
func image(t *testing.T, commands string) []byte {
	if _, err := exec.LookPath("/sbin/debugfs"); err != nil {
		t.Skip("needs e2fsprogs: scripts/deps test")
	}
	cmd := exec.Command("sh", "-ec", `mkdir -p root/db; echo milk >root/db/sales; /sbin/mke2fs -q -t ext4 -d root image 4M; /sbin/debugfs -w -f - image`)
	cmd.Dir, cmd.Stdin = t.TempDir(), strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	data, err := os.ReadFile(filepath.Join(cmd.Dir, "image"))
	must(t, err)
	return data
}

// save makes a backup of the claim shop/db of the site oslo.
func save(t *testing.T, dir string, owner *age.X25519Identity, data []byte) {
	must(t, os.MkdirAll(dir, 0o700))
	key, ctx := backup.Key{1}, t.Context()
	round, err := repository.Open(backup.Dir(dir), key, "").Begin(ctx)
	must(t, err)
	ticket, err := backup.Ticket{Site: "oslo", Key: key}.Seal([]age.Recipient{owner.Recipient()})
	must(t, err)
	must(t, round.PutTicket(ctx, ticket))
	c, err := round.Save(ctx, repository.VolumeStream("shop", "db"), repository.FileView(bytes.NewReader(data), int64(len(data))), time.Now())
	must(t, err)
	_, err = round.Commit(ctx, repository.Backup{Time: time.Now(), Volumes: []repository.Volume{{Namespace: "shop", Claim: "db", Content: c}}})
	must(t, err)
}

func fetch(t *testing.T, from, site, claim string, key age.Identity, to string) error {
	source, err := claimfiles.In(t.Context(), objects.Dir(from), site)
	must(t, err)
	backups, err := claimfiles.Open(t.Context(), source, site, []age.Identity{key})
	if err != nil {
		return err
	}
	found, err := backups.Find(t.Context(), "", "shop", claim)
	if err != nil {
		return err
	}
	return found.WriteFiles(t.Context(), to)
}

func newKey(t *testing.T) *age.X25519Identity {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	return key
}

func TestFilesComeFromEachKindOfCopy(t *testing.T) {
	owner, data := newKey(t), image(t, "")
	for _, layout := range []string{"site-backups/oslo", "backups/oslo", "backups"} {
		from, to := t.TempDir(), filepath.Join(t.TempDir(), "with space")
		save(t, filepath.Join(from, layout), owner, data)
		must(t, fetch(t, from, "oslo", "db", owner, to))
		text, err := os.ReadFile(filepath.Join(to, "db", "sales"))
		must(t, err)
		if info, err := os.Stat(to); err != nil || string(text) != "milk\n" || info.Mode().Perm() != 0o700 {
			t.Errorf("%s: %q in %v, %v", layout, text, info, err)
		}
	}
}

func TestRefusalsLeaveNothingBehind(t *testing.T) {
	owner, sound, broken := newKey(t), t.TempDir(), t.TempDir()
	save(t, filepath.Join(sound, "backups"), owner, image(t, ""))
	save(t, filepath.Join(broken, "backups"), owner, image(t, "clri db\n"))
	for want, row := range map[string]struct {
		from, site, claim, to string
		key                   age.Identity
	}{
		"there are no backups of oslo":   {t.TempDir(), "oslo", "db", "db", owner},
		"encrypted for another key":      {sound, "oslo", "db", "db", newKey(t)},
		"and not those of bergen":        {sound, "bergen", "db", "db", owner},
		"no such backup of claim":        {sound, "oslo", "other", "db", owner},
		"cannot be created":              {sound, "oslo", "db", ".", owner},
		"check the backup's file system": {broken, "oslo", "db", "db", owner},
	} {
		dir := t.TempDir()
		err := fetch(t, row.from, row.site, row.claim, row.key, filepath.Join(dir, row.to))
		if left, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), want) || len(left) > 0 {
			t.Errorf("want %q, got %v; left: %v", want, err, left)
		}
	}
}
