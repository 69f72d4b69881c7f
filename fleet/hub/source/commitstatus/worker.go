package commitstatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/hub/objects"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// period also limits a source to one post a second, for the hosts' rate limits. An idle step reads only memory.
const period = time.Second

// worker reports the commits of one source.
type worker struct {
	*Reporter
	report, stored *api.CommitStatusReport // nil without spec.commitStatus
	generation     int64
	outbox         outbox
}

func (r *Reporter) follow(ctx context.Context, current func() *api.Source) {
	stored := current().Status.CommitStatus
	w, logged := worker{Reporter: r, report: stored.DeepCopy(), stored: stored}, ""
	for range loop.Every(ctx, period) {
		source, problem := current(), ""
		err := errors.Join(w.step(ctx, source), w.store(ctx, source.Name))
		if err != nil {
			problem = err.Error()
		} else if w.report != nil {
			problem = w.report.Message
		}
		if problem != "" && problem != logged && ctx.Err() == nil {
			r.Log.Warn("commit statuses are not posted", "source", source.Name, "err", problem)
		}
		logged = problem
	}
}

// step updates the report, and posts at most one status.
func (w *worker) step(ctx context.Context, source *api.Source) error {
	if source.Spec.CommitStatus == nil {
		w.report = nil
		return nil
	}
	t, err := targetOf(source)
	if err == nil && source.Status.State == "NotReleased" {
		err = remedy.Wrap(errors.New("the hub does not release this source"), "set commitStatus on the source fleet or on a team's")
	}
	if err != nil {
		w.report = &api.CommitStatusReport{Message: explain(err)}
		return nil
	}
	if w.report == nil || w.report.Target != t.String() {
		w.report = &api.CommitStatusReport{Target: t.String()}
	}
	if w.generation != source.Generation { // the edit may be the fix
		w.generation, w.outbox = source.Generation, outbox{}
	}
	rollouts, complete := w.Rollouts()
	if !complete {
		return nil
	}
	f, err := w.gather(ctx, source, rollouts, w.report.LastRelease)
	if err != nil {
		return err
	}
	*w.report = update(*w.report, f)
	if i := w.outbox.next(w.report.Commits, time.Now()); i >= 0 {
		err := w.post(ctx, source, t, &w.report.Commits[i])
		w.outbox.record(w.report, i, err, time.Now())
	}
	return nil
}

// post reads the Secret each time, so that a new token needs no restart. It records the commit's pipeline.
func (w *worker) post(ctx context.Context, source *api.Source, t target, commit *api.ReportedCommit) error {
	const try = "create a Secret in " + objects.SecretsNamespace + " with an API token as password, and name it in spec.commitStatus.secretRef"
	name := cmp.Or(source.Spec.CommitStatus.SecretRef, source.Spec.SecretRef)
	if name == "" {
		return remedy.Wrap(errors.New("the source names no Secret"), try)
	}
	secret, err := w.Objects.Secret(ctx, name)
	if err != nil {
		return remedy.Wrap(err, try)
	}
	c, err := newClient(secret.Data)
	if err != nil {
		return fmt.Errorf("secret %s: %w", name, err)
	}
	commit.Pipeline, err = c.post(ctx, t, commit.Commit, t.message(*commit, w.HubURL))
	if err != nil {
		return fmt.Errorf("commit %s: %w", prose.ShortCommit(commit.Commit), err)
	}
	return nil
}

// ownedStatus holds the field of api.SourceStatus that this package owns.
type ownedStatus struct {
	CommitStatus *api.CommitStatusReport `json:"commitStatus,omitempty"`
}

func (w *worker) store(ctx context.Context, source string) error {
	if reflect.DeepEqual(w.report, w.stored) {
		return nil
	}
	err := w.Objects.ApplyStatus(ctx, objects.Sources, source, "commit-status", ownedStatus{w.report})
	if err == nil {
		w.stored = w.report.DeepCopy()
	}
	return err
}
