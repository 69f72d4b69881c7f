package sitebackup_test

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/volume/api"
)

func (s *site) verifyEvery(every string) {
	s.change(0, func() { spec := *s.spec; spec.VerifyEvery, s.spec = every, &spec })
}

// changeOneByte damages the largest object, which is a pack of the volume.
func (s *site) changeOneByte() {
	var path string
	var data []byte
	must(s.T, filepath.WalkDir(s.dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(name)
		if len(content) > len(data) {
			path, data = name, content
		}
		return err
	}))
	data[len(data)/2] ^= 1
	must(s.T, os.WriteFile(path, data, 0o600))
}

func TestAChangedByteIsFoundReportedAndRepaired(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		s.verifyEvery("never")
		s.changeOneByte()
		time.Sleep(3*time.Hour + 10*time.Minute)
		s.expectNoProblem()

		damaged := s.backups()[0].Name
		s.verifyEvery("3h")
		time.Sleep(10 * time.Minute)
		s.expectProblem("backup " + damaged + " is damaged in shop/ledger: pack-")
		if status, err := s.servers["n2"].Status(s.Context()); err != nil || !strings.Contains(status.Problem.Cause, damaged) {
			s.Errorf("the hub gets %+v: %v", status.Problem, err)
		}
		repaired, err := s.do(command.Request{Operation: command.Verify})
		if err != nil || repaired[0].Name == damaged || part(repaired[0], "shop/ledger").Problem != "" {
			s.Errorf("the newest backup is %+v: %v", repaired, err)
		}
		s.change(time.Minute, func() { s.leader = "n2" })
		s.expectProblem(damaged)
		time.Sleep(time.Hour)
		s.expectNoProblem()
		s.expectNote("was read back and verified")
	})
}

// listCounter counts requests, and fails them for good.
type listCounter struct{ requests atomic.Int32 }

func (c *listCounter) RoundTrip(*http.Request) (*http.Response, error) {
	c.requests.Add(1)
	return nil, backup.Refused(fs.ErrPermission)
}

func TestVerificationWaitsForTheMainLink(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		hub, paused := &listCounter{}, make(chan struct{})
		close(paused)
		for _, service := range s.servers {
			service.UseHub(api.BackupHub{
				Transport: hub, URL: "http://hub/", Site: func() string { return "shop" }, BytesPerSecond: func() int64 { return 0 },
				Paused: func() <-chan struct{} { defer s.lock()(); return paused },
			})
		}
		s.change(2*time.Hour, func() { spec := *s.spec; spec.Destination, spec.VerifyEvery, s.spec = backup.Hub, "1h", &spec })
		if n := hub.requests.Load(); n > 0 {
			s.Errorf("%d requests on the metered link", n)
		}
		s.change(25*time.Hour, func() { paused = nil })
		s.expectProblem("the verification of backups that began on")
	})
}
