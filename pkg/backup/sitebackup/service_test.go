package sitebackup_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/contract/volume/api"
	"github.com/atollhq/atoll/internal/slowtest"
	"github.com/atollhq/atoll/pkg/backup/sitebackup"
)

// scenario starts with one backup of a volume on the server that does not lead.
func scenario(t *testing.T, run func(s *site, ledger *volume)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, t.TempDir(), newKey(t))
		var ledger *volume
		s.change(time.Minute, func() { ledger, s.leader = s.add("ledger", "n2"), "n1" })
		run(s, ledger)
	})
}

func (s *site) expectProblem(want string) {
	s.Helper()
	for node, service := range s.servers {
		if got := fmt.Sprint(errors.Join(service.Problems()...)); !strings.Contains(got, want) {
			s.Errorf("%s reports %s, want %q", node, got, want)
		}
	}
}

func (s *site) expectNoProblem() { s.Helper(); s.expectProblem("<nil>") }

func (s *site) expectNote(want string) {
	s.Helper()
	if got := fmt.Sprint(s.servers["n2"].Notes()); !strings.Contains(got, want) {
		s.Errorf("the notes are %s, want %q", got, want)
	}
}

func (s *site) expectContent(id string, want []byte) {
	s.Helper()
	defer s.lock()()
	if v := s.find(id); v.State != api.Healthy || !bytes.Equal(v.data, want) {
		s.Errorf("volume %s is %s, and its content is equal: %v", id, v.State, bytes.Equal(v.data, want))
	}
}

func part(b command.Backup, name string) command.Part {
	for _, p := range b.Parts {
		if p.Name == name {
			return p
		}
	}
	return command.Part{}
}

func TestOffCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, t.TempDir(), newKey(t))
		s.change(time.Hour, func() { s.add("ledger", "n1"); s.spec, s.leader = nil, "n1" })
		status, err := s.servers["n1"].Status(t.Context())
		if files, _ := os.ReadDir(s.dir); err != nil || status.Problem != nil || status.Interval != 0 || len(files)+len(s.kv) > 0 {
			t.Errorf("%+v, %v, files %v, keys %d", status, err, files, len(s.kv))
		}
		if err := s.servers["n2"].BackUpNow(t.Context()); err == nil || !strings.Contains(err.Error(), "not turned on") {
			t.Error(err)
		}
	})
}

func TestOnlyTheFirstVolumesAreBackedUpEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, t.TempDir(), newKey(t))
		s.change(time.Minute, func() { s.leader = "n1" })
		s.change(30*time.Second, func() { s.add("ledger", "n1") })
		s.change(5*time.Minute, func() { s.add("queue", "n2") })
		s.change(30*time.Minute, func() { s.add("scratch", "n2") })
		backups := s.backups()
		if len(backups) != 2 || part(backups[0], "shop/ledger").Name == "" || part(backups[0], "shop/queue").Name == "" {
			t.Errorf("%+v", backups)
		}
	})
}

func TestScheduleAcrossLeadersAndOwners(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		first, err := s.servers["n1"].Status(s.Context())
		must(s.T, err)
		s.change(30*time.Minute, func() { s.leader, ledger.Owner = "n2", "n1"; ledger.data[0]++ })
		if n := len(s.backups()); n != 1 {
			s.Fatalf("%d backups after a change of leader", n)
		}
		time.Sleep(30 * time.Minute)
		if backups := s.backups(); len(backups) != 2 || part(backups[0], "shop/ledger").AddedBytes > 5000 || s.snapshots != 1 || s.views != 0 {
			s.Errorf("%+v, %d snapshots, %d open views", backups, s.snapshots, s.views)
		}
		s.change(3*time.Hour, func() {
			s.spec = &settings.Backups{Destination: backup.Directory, Recipients: s.spec.Recipients, Keep: &settings.Keep{Last: 2}}
		})
		status, err := s.servers["n1"].Status(s.Context())
		if n := len(s.backups()); n != 2 || err != nil || !bytes.Equal(status.Ticket, first.Ticket) || time.Since(status.Last[ledger.ID]) > time.Minute {
			s.Errorf("%d backups, last %v, %v", n, status.Last, err)
		}
		s.expectNoProblem()
		s.expectNote("not shop/cache")
	})
}

func TestAFailingVolumeIsReportedAndCarriedOver(t *testing.T) {
	for name, fail := range map[string]func(*site, *volume, bool){
		"unavailable": func(_ *site, v *volume, on bool) { v.broken = on },
		"not listed":  func(s *site, _ *volume, on bool) { s.unlisted = on },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *site, ledger *volume) {
				s.servers["n1"].UseAttacher(func(context.Context) ([]byte, error) { return []byte("objects"), nil })
				taken := part(s.backups()[0], "shop/ledger").Taken
				s.change(90*time.Minute, func() { fail(s, ledger, true) })
				s.expectProblem("the last backup failed: claim shop/ledger")
				// The retries have not pushed older backups out.
				if backups := s.backups(); len(backups) != 2 || !part(backups[0], "shop/ledger").Taken.Equal(taken) {
					s.Errorf("%+v", backups)
				}
				s.change(31*time.Minute, func() { fail(s, ledger, false) })
				s.expectNoProblem()
			})
		})
	}
}

func TestOverdue(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		s.change(2*time.Hour, func() { s.leader = "" })
		s.expectNoProblem()
		time.Sleep(10 * time.Minute)
		s.expectProblem("backups are overdue for shop/ledger (last 2000-01-01T00:00:0")
		s.change(time.Minute, func() { s.leader, s.offline = "n2", true })
		s.expectProblem("the share is not mounted")
		s.change(2*time.Minute, func() { s.offline = false })
		s.expectNoProblem()
	})
}

func TestALongFirstBackupDoesNotHoldUpTheOthers(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		s.change(3*time.Hour+5*time.Minute, func() {
			video := s.add("video", "n1")
			video.data, video.readDelay = make([]byte, 16<<20), 10*time.Minute
			_, _ = rand.Read(video.data)
		})
		if newest := s.backups()[0]; time.Since(part(newest, "shop/ledger").Taken) > 80*time.Minute || part(newest, "shop/video").Name != "" {
			s.Errorf("%+v", newest)
		}
		time.Sleep(4 * time.Hour)
		if got := part(s.backups()[0], "shop/video").DataBytes; got != 16<<20 {
			s.Errorf("the first backup has not been completed in pieces: %d bytes", got)
		}
	})
}

func TestTurningBackupsOffStopsAnUpload(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		s.change(time.Hour+time.Minute, func() {
			ledger.data, ledger.readDelay, ledger.Owner = make([]byte, 8<<20), time.Minute, "n1"
			_, _ = rand.Read(ledger.data)
		})
		s.change(2*time.Minute, func() {
			if s.spec = nil; s.views != 1 {
				s.Error("no upload is in progress")
			}
		})
		s.change(0, func() {
			if s.views != 0 {
				s.Error("the upload goes on")
			}
		})
	})
}

func TestACronScheduleIsShiftedAndNotOverdueAtNight(t *testing.T) {
	slowtest.Skip(t)
	scenario(t, func(s *site, _ *volume) {
		s.change(8*time.Hour, func() {
			s.spec = &settings.Backups{Destination: backup.Directory, Recipients: s.spec.Recipients, Schedule: "CRON_TZ=UTC 0 9-18 * * *"}
		})
		s.expectNoProblem()
		time.Sleep(75 * time.Minute)
		status, err := s.servers["n1"].Status(s.Context())
		backups := s.backups()
		if err != nil || status.Interval != 15*time.Hour || len(backups) != 2 || backups[0].Time.Hour() != 9 || backups[0].Time.Minute() == 0 {
			s.Errorf("interval %s, %v, backups %+v", status.Interval, err, backups)
		}
	})
}

func TestRestoreOneClaim(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		name := s.backups()[0].Name
		s.change(0, func() { ledger.data[0]++; ledger.Mounted = true })
		must(s.T, s.servers["n2"].BackUpNow(s.Context()))
		_, err := s.do(command.Request{Operation: command.Restore, Namespace: "shop", Claim: "ledger", To: "copy"})
		must(s.T, err)
		time.Sleep(5 * time.Second)
		s.expectContent("pv-copy", ledger.data)

		forged := map[string]string{sitebackup.Annotation: strings.Repeat("0", 32) + "/1048576/" + name + "/shop/ledger/"}
		if err := s.Create(s.Context(), "other", "stolen", "replicated", 0, forged); err == nil {
			s.Error("a claim with a forged annotation gets a source")
		}
	})
}

func TestADamagedBackupReplacesNothing(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		want := bytes.Clone(ledger.data)
		packs, err := filepath.Glob(filepath.Join(s.dir, "backups", "*", "pack-*"))
		must(s.T, err)
		for _, pack := range packs {
			data, err := os.ReadFile(pack)
			must(s.T, err)
			data[len(data)-20]++
			must(s.T, os.WriteFile(pack, data, 0o600))
		}
		s.change(0, func() { s.obstacle = api.ErrNoSpace })
		if _, err := s.order(command.Request{Operation: command.Replace}); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
			s.Errorf("a restore over the claim's volume: %v", err)
		}
		_, err = s.do(command.Request{Operation: command.Restore, Namespace: "shop", Claim: "ledger", To: "copy"})
		must(s.T, err)
		time.Sleep(5 * time.Second)
		s.expectContent(ledger.ID, want)
		s.expectProblem("claim shop/copy is not restored yet: the backup is damaged")
		for _, damaged := range []bool{true, false} {
			result, err := s.do(command.Request{Operation: command.Verify})
			if err != nil || (part(result[0], "shop/ledger").Problem != "") != damaged {
				s.Errorf("%+v, %v", result, err)
			}
			must(s.T, s.servers["n1"].BackUpNow(s.Context()))
		}
	})
}

func TestLostVolumesReturnOnlyAfterASnapshotRestore(t *testing.T) {
	scenario(t, func(old *site, ledger *volume) {
		want := bytes.Clone(ledger.data)
		old.change(10*time.Minute, func() { ledger.Lost, ledger.State = true, api.Unavailable })
		old.change(time.Minute, func() {
			if !ledger.Lost {
				old.Error("a volume whose server may return was replaced")
			}
			old.leader = ""
		})
		s := newSite(old.T, old.dir, old.key)
		must(s.T, os.WriteFile(s.mark, nil, 0o600))
		s.change(time.Minute, func() {
			s.kv, s.leader = maps.Clone(old.kv), "n1"
			s.volumes = []*volume{{Volume: ledger.Volume}, {Volume: api.Volume{ID: "pv-new", Namespace: "shop", Claim: "new", Lost: true}}}
		})
		s.expectContent(ledger.ID, want)
		s.expectNote("claim shop/ledger was restored to its state of 2000-01-01T00:00:0")
		s.expectProblem("claim shop/new is not restored yet: there is no such backup")
	})
}

func TestAnotherSiteRestoresWithTheTicket(t *testing.T) {
	scenario(t, func(a *site, ledger *volume) {
		a.servers["n1"].UseAttacher(func(context.Context) ([]byte, error) { return []byte("objects"), nil })
		must(a.T, a.servers["n1"].BackUpNow(a.Context()))
		status, err := a.servers["n2"].Status(a.Context())
		must(a.T, err)
		ticket, err := backup.OpenTicket(status.Ticket, []age.Identity{a.owner})
		must(a.T, err)
		plain, err := ticket.Encode()
		must(a.T, err)

		b := newSite(a.T, a.dir, newKey(a.T))
		b.change(5*time.Second, func() { b.spec, b.leader = nil, "n1" })
		contents, err := b.servers["n2"].Open(b.Context(), "a", plain, time.Time{})
		if err != nil || string(contents.Attachment) != "objects" || len(contents.Volumes) != 1 {
			b.Fatalf("%+v, %v", contents, err)
		}
		must(b.T, b.Create(b.Context(), "guest", "ledger", "replicated", 0, contents.Volumes[0].Annotations))
		time.Sleep(5 * time.Second)
		b.expectContent("pv-ledger", ledger.data)

		must(b.T, b.servers["n2"].Close(b.Context(), "a"))
		must(b.T, b.Create(b.Context(), "guest", "late", "replicated", 0, contents.Volumes[0].Annotations))
		time.Sleep(5 * time.Second)
		b.expectProblem("no longer has the key")

		ticket.Location.Address = b.TempDir()
		plain, err = ticket.Encode()
		must(b.T, err)
		if _, err := b.servers["n1"].Open(b.Context(), "a", plain, time.Time{}); err == nil || !strings.Contains(err.Error(), "does not have") {
			b.Errorf("a directory that is not configured: %v", err)
		}
	})
}

func TestABackupDoesNotWaitForAVolumeThatHasChanged(t *testing.T) {
	for name, change := range map[string]func(*volume){
		"another owner":          func(v *volume) { v.Owner = "n1" },
		"restored from a backup": func(v *volume) { v.Filled = time.Now() },
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *site, ledger *volume) {
				s.change(59*time.Minute+20*time.Second, func() { ledger.hangs = true })
				s.change(10*time.Second, func() { ledger.hangs = false; change(ledger) })
				s.expectNoProblem()
				if age := time.Since(part(s.backups()[0], "shop/ledger").Taken); age > 10*time.Second {
					t.Errorf("the newest backup of the volume is %s old", age)
				}
			})
		})
	}
}
