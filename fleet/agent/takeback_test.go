package agent_test

import (
	"testing"

	"github.com/atollhq/atoll/fleet/api/wire"
)

func TestTakeBackRepeatsNoMigration(t *testing.T) {
	r := newWorkerRig(t)
	config := r.configHook("ConfigMap", "till", "").Object
	release := func(version, before string) *wire.App {
		b := r.withHooks(version, r.configHook("ConfigMap", "till", version, wire.PreInstall, wire.PreUpgrade),
			r.hookJob("schema", wire.PreInstall, wire.PreUpgrade))
		app := r.push(b, jobOf(r.name, "migrate:"+version))
		r.finishes("schema", before, true)
		r.ends(r.running("migrate"), true)
		r.serves(version)
		return app
	}
	first, second, _ := release("1", ""), release("2", "1"), release("3", "2")
	job := r.job(r.name)
	runs := func(version string) {
		t.Helper()
		r.serves(version)
		untouched(t, r.live(jobOf(r.name, "")), job.UID)
		if got := r.field(config, "data", "password"); got != version {
			t.Fatalf("version %s has the hook's ConfigMap of version %q", version, got)
		}
	}
	for range 2 {
		r.takeBack(first)
		runs("1")
		r.takeBack(second)
		runs("2")
		r.decide("", false) // the power fails between the judge's decision and the activation
		r.powerCut()
		runs("2")
		r.putBack()
		runs("3")
	}
	r.takeBack(second)
	runs("2")
	r.makeFinal()
	r.finishes("migrate", "2", true)
	r.serves("2")
	r.putBack() // a retry is an upgrade
	r.finishes("schema", "2", true)
}

func TestTakeBackWithARollbackHook(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.withHooks("1", r.hookJob("down", wire.PreRollback)))
	r.serves("1")
	r.push(r.withHooks("2", r.hookJob("up", wire.PreUpgrade)))
	for range 2 {
		r.finishes("up", "1", true)
		r.serves("2")
		r.takeBack(first)
		r.finishes("down", "2", true)
		r.serves("1")
		r.powerCut()
		r.putBack()
	}
	r.finishes("up", "1", true)
	r.serves("2")
}

func TestTakeBackBetweenTwoHooks(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.withHooks("1"))
	r.serves("1")
	r.push(r.withHooks("2", r.hookJob("schema", wire.PreUpgrade), r.hookJob("index", wire.PreUpgrade)))
	job := r.running("schema")
	r.eventually("a hook interrupts", func() bool { return r.facts().Interrupts })
	r.takeBack(first)
	r.says(wire.StateProgressing, "waits for the previous release")
	r.ends(job, true)
	r.serves("1")
	r.putBack()
	r.finishes("index", "1", true)
	r.serves("2")
}

// install pushes an app with install and delete hooks and a plain Job. It returns a hook's object that the app needs.
func (r *workerRig) install(more ...wire.Manifest) (*wire.App, wire.Manifest) {
	account := wire.Hook{Events: []wire.HookEvent{wire.PreInstall}, Object: r.object("v1 ServiceAccount", "till", "")}
	wipe := wire.Hook{Events: []wire.HookEvent{wire.PreDelete}, Object: r.manifest(`{apiVersion: batch/v1, kind: Job,
  metadata: {name: wipe, namespace: NS},
  spec: {template: {spec: {serviceAccountName: wipe, restartPolicy: Never, containers: [{name: main, image: "tool:1"}]}}}}`)}
	app := r.push(r.withHooks("1", account, r.hookJob("seed", wire.PreInstall), wipe), append(more, jobOf(r.name, "migrate:1"))...)
	r.finishes("seed", "", true)
	r.ends(r.running("migrate"), true)
	r.serves("1")
	return app, account.Object
}

func TestTakeBackANewApp(t *testing.T) {
	r := newWorkerRig(t)
	ofDeleteHook := r.object("v1 ServiceAccount", "wipe", "")
	_, account := r.install(ofDeleteHook)
	for _, meanwhile := range []func(){func() {}, r.powerCut} {
		r.takeBack(nil)
		r.serves("")
		meanwhile()
		r.serves("")
		r.exists(false, account)
		r.putBack()
		r.serves("1")
		r.exists(true, account)
	}
	r.takeBack(nil)
	r.serves("")
	r.makeFinal()
	r.exists(true, ofDeleteHook)
	r.finishes("wipe", "", false) // the app that the hook expects is gone
	r.exists(false, jobOf(r.name, ""), r.hookJob("seed").Object, ofDeleteHook)
}

func TestTakeBackARemoval(t *testing.T) {
	r := newWorkerRig(t)
	app, account := r.install()
	r.assign(nil)
	r.finishes("wipe", "1", true)
	r.serves("")
	for _, meanwhile := range []func(){func() {}, r.powerCut} {
		r.takeBack(app)
		r.serves("1")
		r.exists(true, account)
		meanwhile()
		r.putBack()
		r.serves("")
	}
	r.takeBack(app)
	r.serves("1")
	r.makeFinal()
	r.finishes("seed", "1", true)
	r.finishes("migrate", "1", true)
	r.serves("1")
}

func TestTakeBackARunningRemoval(t *testing.T) {
	r := newWorkerRig(t)
	app := r.push(r.withHooks("1", r.hookJob("wipe", wire.PreDelete), r.hookJob("sweep", wire.PostDelete)))
	r.serves("1")
	r.assign(nil)
	job := r.running("wipe")
	r.takeBack(app)
	r.says(wire.StateProgressing, "waits for the previous release")
	r.ends(job, true)
	r.serves("1")
	r.putBack()
	r.finishes("sweep", "", true)
	r.serves("")
}

func TestTakeBackThenAFailedCorrection(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.withHooks("1"))
	r.serves("1")
	r.push(r.withHooks("2"))
	r.serves("2")
	r.takeBack(first)
	r.serves("1")
	r.push(r.withHooks("3", r.hookJob("schema", wire.PreUpgrade)))
	r.finishes("schema", "1", false)
	r.says(wire.StateRolledBack, "")
	if got := r.version(); got != "1" {
		t.Errorf("the site has returned to version %q", got)
	}
}

func TestTakeBackACorrectionAndItsSuspect(t *testing.T) {
	r := newWorkerRig(t)
	first := r.push(r.withHooks("1", r.hookJob("down", wire.PreRollback)))
	r.serves("1")
	second := r.push(r.withHooks("2"))
	r.serves("2")
	r.takeBack(first)
	r.finishes("down", "2", true)
	r.serves("1")
	r.push(r.withHooks("3"))
	r.serves("3")
	r.takeBack(second)
	r.serves("2")
	r.takeBack(first)
	r.finishes("down", "2", true)
	r.serves("1")
}

func TestLastResortRunsTheEarlierJob(t *testing.T) {
	r := newWorkerRig(t)
	release := func(version, before string) *wire.App {
		app := r.push(r.withHooks(version, r.hookJob("schema", wire.PreInstall, wire.PreUpgrade)), jobOf(r.name, "prices:"+version))
		r.finishes("schema", before, true)
		r.ends(r.running("migrate"), true)
		r.serves(version)
		return app
	}
	first, _ := release("1", ""), release("2", "1")
	r.takeBack(first)
	r.serves("1")
	r.lastResort()
	r.finishes("migrate", "1", true)
	r.powerCut()
	r.serves("1")
	r.putBack() // the Job's work has been reversed, and the hook's has not
	r.ends(r.running("migrate"), true)
	r.serves("2")
}

func TestLastResortRunsDeleteHooks(t *testing.T) {
	r := newWorkerRig(t)
	r.install()
	r.takeBack(nil)
	r.serves("")
	r.lastResort()
	r.finishes("wipe", "", true)
	r.exists(false, jobOf(r.name, ""), r.hookJob("seed").Object)
	r.serves("")
	r.putBack()
	r.finishes("seed", "", true)
}

func TestLastResortRunsInstallHooks(t *testing.T) {
	r := newWorkerRig(t)
	app, _ := r.install()
	r.assign(nil)
	r.finishes("wipe", "1", true)
	r.serves("")
	r.takeBack(app)
	r.serves("1")
	r.lastResort()
	r.finishes("seed", "1", true)
	r.finishes("migrate", "1", true)
	r.serves("1")
	r.putBack()
	r.finishes("wipe", "1", true)
	r.serves("")
}
