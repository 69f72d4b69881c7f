package sitebackup_test

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/volume/api"
)

// unreachableHub counts requests, and fails them so that a round goes on retrying.
type unreachableHub struct{ requests atomic.Int32 }

func (h *unreachableHub) RoundTrip(*http.Request) (*http.Response, error) {
	h.requests.Add(1)
	return nil, errors.New("not connected")
}

func TestTheBackupLinkPausesRoundsToTheHub(t *testing.T) {
	scenario(t, func(s *site, _ *volume) {
		hub, paused := &unreachableHub{}, make(chan struct{})
		for _, service := range s.servers {
			service.UseHub(api.BackupHub{
				Transport: hub, URL: "http://hub/", Site: func() string { return "shop" }, BytesPerSecond: func() int64 { return 0 },
				Paused: func() <-chan struct{} { return paused },
			})
		}
		sendTo := func(destination string) func() {
			return func() { spec := *s.spec; spec.Destination, s.spec = destination, &spec }
		}
		s.change(time.Minute, sendTo(backup.Hub))
		close(paused)
		time.Sleep(time.Minute)
		if hub.requests.Swap(0) == 0 || !s.servers["n1"].UplinkPaused() {
			s.Fatal("no round was in progress")
		}
		s.expectNote("scheduled backups are paused")
		s.expectNoProblem()
		time.Sleep(3 * time.Hour)
		s.expectProblem("overdue for shop/ledger (none yet): scheduled backups are paused")
		if n := hub.requests.Load(); n > 0 {
			s.Errorf("%d requests during the pause", n)
		}
		s.change(time.Minute, sendTo(backup.Directory))
		if taken := part(s.backups()[0], "shop/ledger").Taken; time.Since(taken) > 2*time.Minute {
			s.Errorf("the last backup to a directory is of %s", taken)
		}
	})
}
