package agent

import (
	"context"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/atollhq/atoll/fleet/agent/apply"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/transfer"
)

// A backup holds which Jobs and hooks had succeeded. A restore passes that on to the worker, which does not repeat them.

// exportApps returns the releases and the finished work of the apps in a scope.
func exportApps(ctx context.Context, c client.Client, scope transfer.Scope, kv KV, who Identity) ([]transfer.AppReleases, error) {
	apps, err := exportReleases(ctx, kv, who)
	if err != nil {
		return nil, err
	}
	names, err := records.Inventories(ctx, kv)
	if err != nil {
		return nil, err
	}
	jobs, err := scope.Jobs(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		l, err := records.ReadLifecycle(ctx, kv, name)
		if err != nil { // the worker reports that, and one app must not cost the others their backup
			l = &records.Lifecycle{}
		}
		work := withJobs(l.Work(), name, jobs)
		if reflect.ValueOf(work).IsZero() {
			continue
		}
		i := slices.IndexFunc(apps, func(a transfer.AppReleases) bool { return a.Name == name })
		if i < 0 { // the app has never been healthy
			i, apps = len(apps), append(apps, transfer.AppReleases{Name: name})
		}
		apps[i].Work = work
	}
	return apps, ctx.Err()
}

func withJobs(work records.Work, app string, jobs []unstructured.Unstructured) records.Work {
	for i := range jobs {
		job := &jobs[i]
		switch {
		case job.GetLabels()[LabelApp] != app:
		case apply.IsComplete(job):
			work.Completed = append(work.Completed, apply.RunOf(job))
		default:
			work.Unfinished = append(work.Unfinished, apply.RunOf(job))
		}
	}
	return work
}

// restoreWork completes restored, which has the site's claims, and stores it for an app.
func (r *recovery) restoreWork(ctx context.Context, kv records.KV, app transfer.AppReleases, restored records.Restored) error {
	restored.Work = app.Work
	if release, ok := app.LastHealthy(); ok {
		restored.Healthy = release.App.Key()
	} else if len(app.Healthy) > 0 { // it has failed since
		restored.Installed = true
	}
	if restored.Healthy == "" && reflect.ValueOf(restored.Work).IsZero() {
		return nil
	}
	l, err := records.ReadLifecycle(ctx, kv, app.Name)
	if err != nil {
		return err
	}
	inv, _, err := records.ReadInventory(ctx, kv, app.Name)
	if err != nil {
		return err
	}
	if !l.Exists() { // at a failback the site has the app, which so far needed no record
		l.Installed = len(inv.Objects) > 0 && !inv.Removed
	}
	l.Restored = &restored
	return l.Write(ctx, kv, app.Name, r.talk.epoch)
}
