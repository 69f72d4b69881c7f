package snapshot_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
)

// TestOverdueSnapshotWithoutQuorum starts a server that never gets a quorum.
func TestOverdueSnapshotWithoutQuorum(t *testing.T) {
	for _, row := range []struct {
		name  string
		saved bool
		want  string
	}{
		{"with a snapshot", true, "[the newest snapshot is of 2000-01-01 00:00:00]"},
		{"without one", false, "[this server has no scheduled snapshot]"},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := site(t)
			synctest.Test(t, func(t *testing.T) {
				schedule, err := snapshot.ParseSchedule("0 */12 * * *")
				if err != nil {
					t.Fatal(err)
				}
				m := maker(dir, []byte("rows"))
				m.Now = nil
				if row.saved {
					_, err = m.Save(t.Context(), snapshot.Scheduled)
				}
				if err != nil {
					t.Fatal(err)
				}
				k := snapshot.NewKeeper(snapshot.KeeperConfig{
					Maker: m, Schedule: schedule, Keep: 2, Leading: func() bool { return false },
					Share: func(context.Context) error { return errors.New("no quorum") },
				}, slog.New(slog.DiscardHandler))
				if problems := k.Problems(); len(problems) != 0 {
					t.Errorf("while the datastore starts: %v", problems)
				}

				go func() { _ = k.Run(t.Context(), func() {}) }() // ends with the test's context
				time.Sleep(25 * time.Hour)
				if got := fmt.Sprint(k.Problems()); got != row.want {
					t.Errorf("a day later: %s, want %s", got, row.want)
				}
			})
		})
	}
}
