package selfbackup_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/fleet/hub/backup"
	"github.com/atollhq/atoll/fleet/hub/backup/selfbackup"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/fleet/internal/objects"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/s3/s3test"
)

const repo = "backups/oslo/0123456789abcdef/"

var must = checktest.NoError

// world is a hub's data directory, its destination and its clock.
type world struct {
	*testing.T
	cfg     selfbackup.Config
	key     *age.X25519Identity
	now     time.Time
	service *selfbackup.Service
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, key: checktest.Must(age.GenerateX25519Identity()), now: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)}
	dir := t.TempDir()
	rows, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(dir, "sites.db")})
	must(t, err)
	t.Cleanup(func() { must(t, rows.Close()) })
	w.cfg = selfbackup.Config{
		Settings: selfbackup.Settings{
			Location: selfbackup.Location{Address: t.TempDir()}, Recipients: []string{w.key.Recipient().String()}, Interval: time.Hour, Keep: 2,
		},
		DataDir: dir, Identity: selfbackup.IdentityIn(rows), SiteBackups: objects.Dir(dir), SiteBackupsDir: "backups/",
		Now: func() time.Time { return w.now }, FreeBytes: func(string) (int64, error) { return 1 << 40, nil }, Log: slog.New(slog.DiscardHandler),
	}
	w.write("server/tls/ca.key", "images/blobs/1", repo+"pack-1", repo+"backup-1")
	w.restart()
	return w
}

func (w *world) restart() { w.service = checktest.Must(selfbackup.New(w.cfg)) }

func (w *world) write(names ...string) {
	for _, name := range names {
		path := filepath.Join(w.cfg.DataDir, name)
		must(w, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("content of "+name), 0o600)))
	}
}

func (w *world) remove(names ...string) {
	for _, name := range names {
		must(w, os.Remove(filepath.Join(w.cfg.DataDir, name)))
	}
}

func (w *world) after(d time.Duration) error {
	w.now = w.now.Add(d)
	_, err := w.service.Step(w.Context())
	return err
}

// want compares the names of the files in a directory of the destination.
func (w *world) want(dir, want string) {
	w.Helper()
	var names []string
	must(w, objects.Dir(w.cfg.Address).Walk(w.Context(), dir, func(o objects.Info) error {
		names = append(names, strings.TrimSuffix(strings.TrimPrefix(filepath.Base(o.Key), "20300101T"), "00Z.backup"))
		return nil
	}))
	if got := strings.Join(names, " "); got != want {
		w.Errorf("%s has %q, want %q", dir, got, want)
	}
}

func (w *world) wantFailure(err error, cause string) {
	w.Helper()
	if st := w.service.Status(); err == nil || !strings.Contains(st.Problem, cause) || st.Remedy == "" {
		w.Errorf("%v, and the status is %+v; want %q", err, st, cause)
	}
}

func (w *world) restore(q selfbackup.RestoreRequest) (dir string, m backup.Manifest, note string, err error) {
	q.From, q.Identities, q.Progress, q.DataDir = w.cfg.Location, []age.Identity{w.key}, io.Discard, filepath.Join(w.TempDir(), "hub")
	m, note, err = selfbackup.Restore(w.Context(), q)
	return q.DataDir, m, note, err
}

func (w *world) wantFiles(dir string, names ...string) {
	w.Helper()
	for _, name := range names {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != "content of "+name {
			w.Errorf("%s has %q: %v", name, got, err)
		}
	}
}

func TestOneBackupForEachIntervalWhateverRestarts(t *testing.T) {
	w := newWorld(t)
	for _, step := range []struct {
		after time.Duration
		want  string
	}{
		{0, "0000"}, {0, "0000"}, {59 * time.Minute, "0000"}, {time.Minute, "0000 0100"}, {time.Hour, "0100 0200"},
		{5*time.Hour + 30*time.Minute, "0200 0730"}, // stopped over several intervals
		{-4 * time.Hour, "0200 0330 0730"},          // the clock was ahead
	} {
		w.restart()
		must(t, w.after(step.after))
		w.want("hub/", step.want)
	}
	if st := w.service.Status(); !st.Last.Equal(w.now) || !st.SiteBackups.Equal(w.now) || st.Overdue || len(st.Omits) > 0 || !st.SameDisk {
		t.Errorf("%+v", st)
	}
	if w.now = w.now.Add(2*time.Hour + time.Second); !w.service.Status().Overdue {
		t.Error("a hub whose loop hangs is not overdue")
	}
}

func TestARestoreBringsBackTheHubAndTheSitesBackups(t *testing.T) {
	for name, locate := range map[string]func(*world){
		"directory": func(*world) {},
		"bucket": func(w *world) {
			endpoint, _ := s3test.Start(w)
			keys := filepath.Join(w.TempDir(), "keys")
			must(w, os.WriteFile(keys, fmt.Appendf(nil, "[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n", s3test.ID, s3test.Secret), 0o600))
			w.cfg.Location = selfbackup.Location{Address: endpoint + "/plain/hub", CredentialsFile: keys}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			locate(w)
			w.restart()
			must(t, w.after(0))
			w.remove(repo+"backup-1", repo+"pack-1")
			w.write(repo+"pack-2", repo+"backup-2")
			must(t, errors.Join(w.after(time.Hour), w.after(time.Hour)))

			dir, m, note, err := w.restore(selfbackup.RestoreRequest{})
			if must(t, err); !m.Created.Equal(w.now) || !strings.Contains(note, "1 site") || !strings.Contains(note, "as of 2030-01-01T02:00:00Z") {
				t.Errorf("%+v: %s", m, note)
			}
			w.wantFiles(dir, "server/tls/ca.key", "images/blobs/1", repo+"pack-2", repo+"backup-2")
			if _, err := os.Stat(filepath.Join(dir, repo+"pack-1")); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("an expired pack: %v", err)
			}
			_, _, _, err = w.restore(selfbackup.RestoreRequest{Name: "20300101T000000Z"})
			if remedy.Of(err) != "choose one of 20300101T010000Z, 20300101T020000Z" {
				t.Errorf("an expired backup: %v: %s", err, remedy.Of(err))
			}

			// The restored hub continues at the same destination.
			rows, err := sites.Open(t.Context(), sites.Config{Path: filepath.Join(dir, "sites.db")})
			must(t, err)
			w.cfg.Identity = selfbackup.IdentityIn(rows)
			w.restart()
			must(t, errors.Join(w.after(time.Hour), rows.Close()))

			w.key = checktest.Must(age.GenerateX25519Identity())
			if _, _, _, err := w.restore(selfbackup.RestoreRequest{}); err == nil {
				t.Error("another key opens the backup")
			}
		})
	}
}

func TestWhatIsLeftOutIsSaid(t *testing.T) {
	w := newWorld(t)
	w.cfg.Skip, w.cfg.Database, w.cfg.ImagesInBucket = []string{"site-backups"}, true, true
	w.restart()
	must(t, w.after(0))
	if omits := w.service.Status().Omits; !slices.Equal(omits, []string{"database", "site-backups", "images"}) {
		t.Errorf("the status omits %v", omits)
	}
	dir, m, note, err := w.restore(selfbackup.RestoreRequest{})
	if must(t, err); !m.Database || !m.WithoutImages || !strings.Contains(note, "NOT in this backup") {
		t.Errorf("%+v: %s", m, note)
	}
	if left := checktest.Must(os.ReadDir(dir)); len(left) != 1 {
		t.Errorf("restored %v, want only the keys", left)
	}

	w.cfg.Skip, w.cfg.SiteBackupsElsewhere = nil, true
	w.restart()
	must(t, w.after(time.Hour))
	if _, _, note, err = w.restore(selfbackup.RestoreRequest{}); err != nil || !strings.Contains(note, "again with --backup-dir") {
		t.Errorf("%s, %v", note, err)
	}
	other := t.TempDir()
	_, _, _, err = w.restore(selfbackup.RestoreRequest{BackupDir: other})
	must(t, err)
	w.wantFiles(other, repo+"pack-1")
}

func TestAFailedBackupLeavesTheGoodOnes(t *testing.T) {
	w := newWorld(t)
	w.cfg.Keep = 1
	w.restart()
	must(t, w.after(0))
	good := w.cfg
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	for cause, free := range map[string]func(string) (int64, error){
		"less than 512": func(string) (int64, error) { return 100 << 20, nil },
		"no space left": func(string) (int64, error) { return 0, syscall.ENOSPC },
	} {
		w.cfg.FreeBytes = free
		w.restart()
		w.wantFailure(w.after(90*time.Minute), cause)
	}
	if st := w.service.Status(); !st.Overdue || st.Kept != 1 {
		t.Errorf("after three hours: %+v", st)
	}
	w.cfg.FreeBytes = func(string) (int64, error) { stop(); return 1 << 40, nil }
	w.restart()
	if _, err := w.service.Step(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("a hub that stops midway: %v", err)
	}
	w.want("hub/", "0000")
	_, _, _, err := w.restore(selfbackup.RestoreRequest{})
	must(t, err)

	w.cfg = good
	w.restart()
	must(t, os.WriteFile(filepath.Join(w.cfg.Address, ".incoming", "of a killed hub"), nil, 0o600))
	must(t, w.after(0))
	w.want("hub/", "0300")
	w.want(".incoming/", "")
	if st := w.service.Status(); st.Overdue || st.Problem != "" {
		t.Errorf("%+v", st)
	}

	w.cfg.Address = filepath.Join(good.Address, "not mounted")
	w.restart()
	w.wantFailure(w.after(0), "no such file")
}

func TestADamagedBackupNamesTheOneBefore(t *testing.T) {
	w := newWorld(t)
	must(t, errors.Join(w.after(0), w.after(time.Hour)))
	must(t, os.Truncate(filepath.Join(w.cfg.Address, "hub", "20300101T010000Z.backup"), 1000))
	if _, _, _, err := w.restore(selfbackup.RestoreRequest{}); !strings.HasSuffix(remedy.Of(err), "--backup 20300101T000000Z") {
		t.Errorf("%v: %s", err, remedy.Of(err))
	}
	_, _, _, err := w.restore(selfbackup.RestoreRequest{Name: "20300101T000000Z"})
	must(t, err)
}

func TestAnEmptyHubDoesNotPushOutTheBackupsOfTheLostOne(t *testing.T) {
	lost, empty := newWorld(t), newWorld(t)
	must(t, lost.after(0))
	empty.cfg.Location = lost.cfg.Location
	empty.restart()
	empty.wantFailure(empty.after(5*time.Hour), "another hub")
	lost.want("hub/", "0000")
}

func TestALossReachesTheCopyOnlyWithTheLastBackupFromBeforeIt(t *testing.T) {
	w := newWorld(t)
	w.write(repo + "pack-2")
	must(t, w.after(0))
	w.remove(repo + "pack-1")
	must(t, os.Truncate(filepath.Join(w.cfg.DataDir, repo+"pack-2"), 3))
	must(t, w.after(time.Hour))
	dir, _, _, err := w.restore(selfbackup.RestoreRequest{})
	must(t, err)
	w.wantFiles(dir, repo+"pack-1", repo+"pack-2")
	must(t, w.after(time.Hour))
	w.want("site-backups/", "backup-1 pack-2")
	w.want("site-backups-gone/", "")
}

// busy is the hub's storage, in which something happens whenever an object is opened.
type busy struct {
	objects.Store
	opening func(key string) error
}

func (b busy) Open(ctx context.Context, key string) (objects.Blob, error) {
	if err := b.opening(key); err != nil {
		return nil, err
	}
	return b.Store.Open(ctx, key)
}

func TestTheCopyFollowsASiteThatPrunes(t *testing.T) {
	w := newWorld(t)
	w.cfg.SiteBackups = busy{w.cfg.SiteBackups, func(key string) error {
		if key == repo+"pack-1" {
			w.write(repo+"pack-2", repo+"backup-2")
			w.remove(repo+"backup-1", repo+"pack-1")
		}
		return nil
	}}
	w.restart()
	must(t, w.after(0))
	w.want("site-backups/", "backup-2 pack-2")
}

func TestAFailedCopyKeepsTheArchiveAndTheOtherSites(t *testing.T) {
	w, broken := newWorld(t), true
	w.write("backups/rome/0123456789abcdef/backup-7")
	w.cfg.SiteBackups = busy{w.cfg.SiteBackups, func(key string) error {
		if broken && key == repo+"pack-1" {
			return syscall.EIO
		}
		return nil
	}}
	w.restart()
	w.wantFailure(w.after(0), "first oslo")
	w.want("site-backups/", "backup-7")
	if _, _, note, err := w.restore(selfbackup.RestoreRequest{}); err != nil || !strings.Contains(note, "never finished") {
		t.Errorf("%s, %v", note, err)
	}
	broken = false
	must(t, w.after(time.Minute))
	w.want("hub/", "0000")
	w.want("site-backups/", "backup-1 pack-1 backup-7")
}

func TestBadSettings(t *testing.T) {
	w := newWorld(t)
	must(t, w.cfg.Validate(w.cfg.DataDir))
	for want, change := range map[string]func(*selfbackup.Settings){
		"no destination":        func(s *selfbackup.Settings) { s.Address = "" },
		"in the data directory": func(s *selfbackup.Settings) { s.Address = w.cfg.DataDir },
		"malformed":             func(s *selfbackup.Settings) { s.Address = "s3://bucket" },
		"has a region":          func(s *selfbackup.Settings) { s.Region = "north" },
		"must be encrypted":     func(s *selfbackup.Settings) { s.Recipients = nil },
		"no age public key":     func(s *selfbackup.Settings) { s.Recipients = []string{w.key.String()} },
		"--hub-backup-interval": func(s *selfbackup.Settings) { s.Interval = 0 },
		"--hub-backup-keep":     func(s *selfbackup.Settings) { s.Keep = 0 },
		"no part of a backup":   func(s *selfbackup.Settings) { s.Skip = []string{"keys"} },
	} {
		settings := w.cfg.Settings
		change(&settings)
		err := settings.Validate(w.cfg.DataDir)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "AGE-SECRET") || remedy.Of(err) == "" {
			t.Errorf("%s: %v", want, err)
		}
	}
}
