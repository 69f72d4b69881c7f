package sitebackup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup/command"
)

func TestABackupNowOutlastsItsLeader(t *testing.T) {
	for _, asked := range []string{"n1", "n2"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, t.TempDir(), newKey(t))
			var ledger *volume
			s.change(time.Minute, func() { ledger, s.leader = s.add("ledger", "n2"), "n1" })
			s.change(0, func() { ledger.readDelay = time.Minute })
			go func() {
				time.Sleep(10 * time.Second)
				s.change(0, func() { s.leader, ledger.readDelay = "n2", 0 })
			}()
			response, err := s.servers[asked].Do(t.Context(), command.Request{Operation: command.Now})
			must(t, err)
			if len(response.Backups) != 1 || len(s.backups()) != 2 {
				t.Errorf("asked at %s: made %v, and the site has %v", asked, response.Backups, s.backups())
			}
			time.Sleep(2 * time.Minute) // for the read that the former leader has begun
		})
	}
}
