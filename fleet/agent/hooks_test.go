package agent_test

import (
	"fmt"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func (s *shop) hookJob(name string, events ...wire.HookEvent) wire.Hook {
	return wire.Hook{Events: events, Object: s.manifest(`{apiVersion: batch/v1, kind: Job, metadata: {name: %s, namespace: NS},
  spec: {template: {spec: {restartPolicy: Never, containers: [{name: main, image: "tool:1"}]}}}}`, name)}
}

func (s *shop) settings(version string) wire.Manifest {
	return s.manifest(`{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: NS}, data: {version: "%s"}}`, version)
}

func (s *shop) withHooks(version string, hooks ...wire.Hook) wire.Bundle {
	return wire.Bundle{
		App: "pos", Requires: wire.CapabilityLifecycle, Namespace: &wire.Namespace{Name: s.name},
		Objects: []wire.Manifest{s.settings(version)}, Hooks: hooks,
	}
}

func (s *shop) version() string { return s.field(s.settings(""), "data", "version") }

// running waits for an unfinished Job, and fails if it is another one than expected or not the only one.
func (s *shop) running(name string) *batchv1.Job {
	s.t.Helper()
	var jobs []batchv1.Job
	s.eventually("the Job "+name+" runs", func() bool {
		list, err := s.api.kube.BatchV1().Jobs(s.name).List(s.t.Context(), metav1.ListOptions{})
		if err != nil {
			s.t.Fatal(err)
		}
		for _, job := range list.Items {
			if len(job.Status.Conditions) == 0 && job.DeletionTimestamp == nil {
				jobs = append(jobs, job)
			}
		}
		return len(jobs) > 0
	})
	if len(jobs) > 1 || jobs[0].Name != name {
		s.t.Fatalf("%d Jobs run, the first is %s; want %s alone", len(jobs), jobs[0].Name, name)
	}
	return &jobs[0]
}

// finishes ends the Job that must run next, and checks which version of the app's objects the Job saw.
func (s *shop) finishes(name, version string, well bool) {
	s.t.Helper()
	job := s.running(name)
	if got := s.version(); got != version {
		s.t.Fatalf("%s runs beside version %q, want %q", name, got, version)
	}
	s.ends(job, well)
}

func TestHooksRunAtTheirEvents(t *testing.T) {
	s := openShop(t, 2)
	account := wire.Hook{
		Events: []wire.HookEvent{wire.PreInstall}, Delete: []wire.HookDeletePolicy{wire.HookSucceeded},
		Object: s.manifest(`{apiVersion: v1, kind: ServiceAccount, metadata: {name: setup, namespace: NS}}`),
	}
	hooks := []wire.Hook{
		account, s.hookJob("setup", wire.PreInstall), s.hookJob("migrate", wire.PreInstall, wire.PreUpgrade),
		s.hookJob("seed", wire.PostInstall), s.hookJob("warm", wire.PostUpgrade), s.hookJob("undo", wire.PreRollback),
		s.hookJob("wipe", wire.PreDelete), s.hookJob("sweep", wire.PostDelete),
	}
	d := s.release(s.withHooks("1", hooks...))
	s.reports(d, wire.StateProgressing, fmt.Sprintf("pre-install hook Job/%s/setup is running", s.name))
	s.finishes("setup", "", true)
	migration := s.running("migrate")
	if s.live(account.Object) == nil {
		t.Error("a hook's object is deleted before its phase has ended")
	}
	// Another server goes on with the same Job.
	s.boxes[0].stop()
	s.boxes[1].leads.Store(2)
	s.ends(migration, true)
	s.finishes("seed", "1", true)
	s.applied(d)
	untouched(t, s.live(hooks[2].Object), migration.UID)
	if s.live(account.Object) != nil {
		t.Error("hook-succeeded has not deleted the hook's object")
	}

	d = s.release(s.withHooks("2", hooks...))
	s.finishes("migrate", "1", true)
	s.finishes("warm", "2", true)
	s.applied(d)

	d = s.release(s.withHooks("3", hooks...))
	s.finishes("migrate", "2", false)
	s.finishes("undo", "2", true)
	s.reports(d, wire.StateRolledBack, fmt.Sprintf("pre-upgrade hook Job/%s/migrate failed", s.name))

	s.release()
	s.finishes("wipe", "2", true)
	s.finishes("sweep", "", true)
	s.eventually("the hooks' objects are gone", func() bool {
		list, err := s.api.kube.BatchV1().Jobs(s.name).List(t.Context(), metav1.ListOptions{})
		return err == nil && len(list.Items) == 0
	})
	if ns := s.live(s.manifest(`{apiVersion: v1, kind: Namespace, metadata: {name: NS}}`)); ns == nil || ns.GetDeletionTimestamp() != nil {
		t.Error("the namespace has not outlived the app")
	}
}

func TestFailedPostHookRollsBack(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.release(s.withHooks("1", s.hookJob("undo", wire.PreRollback))))
	d := s.release(s.withHooks("2", s.hookJob("check", wire.PostUpgrade)))
	s.finishes("check", "2", false)
	s.finishes("undo", "2", false) // the rollback goes on all the same
	s.reports(d, wire.StateRolledBack, "post-upgrade hook")
	if s.version() != "1" {
		t.Errorf("version %q runs", s.version())
	}
}

func TestNewReleaseWaitsForARunningHook(t *testing.T) {
	s := openShop(t, 1)
	migrate := s.hookJob("migrate", wire.PreUpgrade)
	s.applied(s.release(s.withHooks("1", migrate)))
	s.release(s.withHooks("2", migrate))
	first := s.running("migrate")
	d := s.release(s.withHooks("3", migrate))
	s.reports(d, wire.StateProgressing, "waits for the previous release")
	untouched(t, s.live(migrate.Object), first.UID)
	s.ends(first, true)
	s.finishes("migrate", "1", true)
	s.applied(d)
}

func TestUpgradeFinishesAFailedInstallation(t *testing.T) {
	s := openShop(t, 1)
	hooks := []wire.Hook{s.hookJob("setup", wire.PreInstall), s.hookJob("migrate", wire.PreUpgrade), s.hookJob("seed", wire.PostInstall)}
	d := s.release(s.withHooks("1", hooks...))
	s.finishes("setup", "", true)
	s.finishes("seed", "1", false)
	s.reports(d, wire.StateDegraded, "post-install hook")
	d = s.release(s.withHooks("2", hooks...))
	s.finishes("migrate", "1", true)
	s.finishes("seed", "2", true)
	s.applied(d)
}

func TestHookHasADeadline(t *testing.T) {
	s := openShop(t, 1)
	s.applied(s.release(s.withHooks("1")))
	b := s.withHooks("2", s.hookJob("hangs", wire.PreUpgrade))
	b.Progress.Deadline = 1e9
	s.reports(s.release(b), wire.StateRolledBack, "gave up after 1s")
	s.eventually("the Job is deleted", func() bool { return s.live(b.Hooks[0].Object) == nil })
	if s.version() != "1" {
		t.Errorf("version %q runs", s.version())
	}
}

func TestHooksSpareWhatStays(t *testing.T) {
	s := openShop(t, 1)
	claim := wire.Hook{Events: []wire.HookEvent{wire.PreInstall, wire.PreUpgrade}, Object: s.manifest(`{apiVersion: v1, kind: PersistentVolumeClaim,
  metadata: {name: data, namespace: NS}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)}
	wipe := s.hookJob("wipe", wire.PreDelete)
	s.applied(s.release(s.withHooks("1", claim, wipe)))
	uid := s.live(claim.Object).GetUID()
	s.applied(s.release(s.withHooks("2", claim, wipe)))

	renamed := s.withHooks("2", claim, wipe)
	renamed.App = "till"
	s.applied(s.release(renamed))
	s.eventually("pos is removed", func() bool { _, has := s.hub.State(s.name, "pos"); return !has })
	untouched(t, s.live(claim.Object), uid)
	if s.live(wipe.Object) != nil {
		t.Error("renaming the app has run its uninstaller")
	}
}

// Bundles made at fe72cdf hold hooks as ordinary objects.
func TestHooksOfAnOldBundle(t *testing.T) {
	s := openShop(t, 1)
	wipe := annotated(s.hookJob("wipe").Object, wire.HookAnnotation, "pre-delete")
	secret := s.manifest(`{apiVersion: v1, kind: Secret, metadata: {name: setup, namespace: NS, annotations: {helm.sh/hook: pre-install}}}`)
	old := s.withHooks("1")
	old.Objects, old.Requires = append(old.Objects, wipe, secret), 0
	s.applied(s.release(old))
	if s.live(wipe) != nil {
		t.Fatal("a pre-delete hook runs at install")
	}
	uid := s.live(secret).GetUID()
	s.applied(s.release(s.withHooks("2", wire.Hook{Events: []wire.HookEvent{wire.PreInstall}, Object: secret})))
	untouched(t, s.live(secret), uid)
}

func TestNamespaceLabels(t *testing.T) {
	s := openShop(t, 1)
	namespace := s.manifest(`{apiVersion: v1, kind: Namespace, metadata: {name: NS}}`)
	b := s.withHooks("1")
	b.Namespace.Labels = map[string]string{"tier": "till"}
	s.applied(s.release(b))
	if got := s.field(namespace, "metadata", "labels", "tier"); got != "till" {
		t.Errorf("label %q", got)
	}
	b.Namespace = nil
	s.applied(s.release(b))
	if got := s.field(namespace, "metadata", "labels", "tier"); got != "" {
		t.Errorf("the label %q stays", got)
	}
}
