package agent_test

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/transfer"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/checktest"
)

// seeded is an app with a Job, a lasting hook, a seed and a migration that only upgrades run.
func (s *shop) seeded(version string) wire.Bundle {
	lasting := wire.Hook{Events: []wire.HookEvent{wire.PreInstall}, Object: s.manifest(`{apiVersion: v1, kind: ConfigMap, metadata: {name: lasting, namespace: NS}}`)}
	b := s.withHooks(version, lasting, s.hookJob("seed", wire.PostInstall), s.hookJob("schema", wire.PreUpgrade))
	b.Objects = append(b.Objects, jobOf(s.name, "migrate:1"))
	return b
}

func (s *shop) installSeeded() []transfer.AppReleases {
	s.t.Helper()
	d := s.release(s.seeded("1"))
	s.finishes("migrate", "1", true)
	s.finishes("seed", "1", true)
	s.applied(d)
	return s.savedReleases()
}

// restoredAs waits until a Job has succeeded, and fails unless it has done so without running.
func (s *shop) restoredAs(name string) {
	s.t.Helper()
	s.eventually("the Job "+name+" is restored", func() bool {
		job, err := s.api.kube.BatchV1().Jobs(s.name).Get(s.t.Context(), name, metav1.GetOptions{})
		if err == nil && job.Spec.ManagedBy == nil {
			s.t.Fatalf("the Job %s runs again", name)
		}
		return err == nil && job.Status.Succeeded == 1
	})
}

func TestRestoreRepeatsNoFinishedWork(t *testing.T) {
	s := openShop(t, 1)
	saved := s.installSeeded()
	for range 2 { // the restored site's own backup knows as much
		s = s.blank(1, s.seeded("1"))
		s.restoreReleases(saved)
		d := s.release(s.seeded("1"))
		s.restoredAs("migrate")
		s.restoredAs("seed")
		s.applied(d)
		if s.configMap(s.name, "lasting") == nil {
			t.Error("a hook's lasting object is missing")
		}
		saved = s.savedReleases()
	}
	d := s.release(s.seeded("2"))
	s.finishes("schema", "1", true)
	s.applied(d)
	s.restoredAs("migrate")
	d = s.release(s.seeded("1")) // the restore is over
	s.finishes("schema", "2", true)
	s.applied(d)
}

func TestRestoreOfAnOlderBackupRunsTheNewerMigration(t *testing.T) {
	s := openShop(t, 1)
	saved := s.installSeeded()
	saved[0].Work = records.Work{} // as 0.6 wrote it
	s = s.blank(1, s.seeded("1"))
	s.restoreReleases(saved)
	d := s.release(s.seeded("2"))
	s.restoredAs("migrate")
	s.restoredAs("seed")
	s.finishes("schema", "1", true)
	s.applied(d)
}

func TestRestoreWithoutTheBackupsReleaseRunsTheNewerMigration(t *testing.T) {
	s := openShop(t, 1)
	saved := s.installSeeded()
	s = s.blank(1)
	s.restoreReleases(saved)
	d := s.release(s.seeded("2"))
	s.restoredAs("migrate")
	s.restoredAs("seed")
	s.finishes("schema", "2", true)
	s.applied(d)
}

func TestRestoreInTheMiddleOfAnUpgrade(t *testing.T) {
	s := openShop(t, 1)
	s.installSeeded()
	next := s.seeded("2")
	next.Hooks = append(next.Hooks, s.hookJob("index", wire.PreUpgrade))
	s.release(next)
	s.finishes("schema", "1", true)
	s.running("index")
	saved := s.savedReleases()
	s = s.blank(1, s.seeded("1"))
	s.restoreReleases(saved)
	d := s.release(next)
	s.restoredAs("schema")
	s.finishes("index", "1", true)
	s.applied(d)
}

func TestRestoreSeedsEmptyClaims(t *testing.T) {
	s := openShop(t, 1)
	saved := s.installSeeded()
	s = s.blank(1, s.seeded("1"))
	_, err := s.boxes[0].RestoreReleases(t.Context(), saved, nil, records.Restored{Empty: []string{s.name + "/data"}})
	checktest.NoError(t, err)
	s.installSeeded()
}
