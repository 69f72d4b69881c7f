package sitebackup_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/backup"
	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/pkg/backup/sitebackup/repository"
)

func TestRekeyStartsANewRepositoryAndKeepsTheOldOneReadable(t *testing.T) {
	scenario(t, func(s *site, ledger *volume) {
		before, stolen := bytes.Clone(ledger.data), backup.DeriveKey(s.key)
		s.change(10*time.Second, func() { s.leader = "" })
		s.change(10*time.Second, func() { s.former, s.key, s.leader = append(s.former, s.key), newKey(s.T), "n1"; ledger.data[0]++ })

		backups, err := s.do(command.Request{Operation: command.List})
		if err != nil || len(backups) != 2 {
			s.Fatalf("the backups are %v (%v), want one for each key", backups, err)
		}
		names, err := repository.Open(backup.Dir(s.dir+"/"+backup.Subdirectory), stolen, "").Names(s.Context())
		if err != nil || len(names) != 1 || names[0] != backups[1].Name {
			s.Errorf("the old key opens %v (%v)", names, err)
		}
		for to, name := range map[string]string{"old": backups[1].Name, "new": ""} {
			_, err = s.do(command.Request{Operation: command.Verify, Backup: name})
			must(s.T, err)
			_, err = s.do(command.Request{Operation: command.Restore, Backup: name, Namespace: "shop", Claim: "ledger", To: to})
			must(s.T, err)
		}
		time.Sleep(time.Minute)
		s.expectContent("pv-old", before)
		s.expectContent("pv-new", ledger.data)
	})
}
