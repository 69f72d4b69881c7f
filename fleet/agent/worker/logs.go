package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/depot"
	"github.com/atollhq/atoll/fleet/agent/health"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/agent/releases"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/fleet/secrets"
)

const (
	// logTimeout bounds reading a log, and storing it. A rollback waits for both.
	logTimeout = 5 * time.Second
	// logPause separates two logs of one release. An app that flaps would otherwise write to the datastore at each
	// failure.
	logPause    = 10 * time.Minute
	maxLogBytes = 1 << 20
)

// logState is what an app's reconciles remember of logs.
type logState struct {
	key  string // App.Key of the release whose log was stored last
	at   time.Time
	run  string // RunID of the hook that the excerpt is from
	hook failurelog.Excerpt
}

func (w *Worker) keepsLogs() bool { return w.cfg.KeepLogs && w.Guest == nil }

// keepLog stores the log of the container that makes an app's release fail.
func (w *Worker) keepLog(ctx context.Context, a wire.App, s *appState) {
	if key := a.Key(); w.keepsLogs() && (s.logs.key != key || time.Since(s.logs.at) > logPause) {
		s.logs.key, s.logs.at = key, time.Now()
		w.storeLog(ctx, a.Name, key, a.Bundle, w.excerpt(ctx, w.clientOf(a.Name), s.objects, health.Restarted))
	}
}

// noteHookLog remembers the log of a hook that is being retried. A Job that restarts on failure deletes its pod when it
// gives up, and then the log could no longer be read.
func (w *Worker) noteHookLog(ctx context.Context, r *hookRun, hook cluster.Ref, least health.Fault, s *appState) {
	if !w.keepsLogs() {
		return
	}
	run := fmt.Sprint(r.RunID(), r.Next)
	if e := w.excerpt(ctx, r.c, []cluster.Ref{hook}, least); len(e.Lines) > 0 || s.logs.run != run {
		s.logs.run, s.logs.hook = run, e
	}
}

// keepHookLog stores the log of a hook that has failed, before its delete policy removes the pod.
func (w *Worker) keepHookLog(ctx context.Context, r *hookRun, hook cluster.Ref, s *appState) {
	if a, wanted := depot.ByName(w.depot.Current())[r.app]; w.keepsLogs() && wanted && a.Key() == r.Key {
		w.noteHookLog(ctx, r, hook, health.Running, s)
		w.storeLog(ctx, a.Name, r.Key, a.Bundle, s.logs.hook)
		if len(s.logs.hook.Lines) > 0 { // the app's other pods must not replace the hook's log
			s.logs = logState{key: r.Key, at: time.Now()}
		}
	}
}

// KeepTradeLogs implements probation.Config.Failed. A change can break another app, so all apps are searched if the
// changed ones have no failed container.
func (w *Worker) KeepTradeLogs(ctx context.Context, changes []records.Probation) {
	select {
	case <-w.begun:
	default:
		return
	}
	if !w.keepsLogs() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*logTimeout)
	defer cancel()
	var changed []string
	for _, c := range changes {
		changed = append(changed, c.App)
	}
	e := w.excerpt(ctx, w.c, w.objectsOf(ctx, changed), health.Restarted)
	if all, err := records.Inventories(ctx, w.cfg.KV); err == nil && e.Container == "" {
		e = w.excerpt(ctx, w.c, w.objectsOf(ctx, all), health.Restarted)
	}
	for _, c := range changes {
		log := e
		// The team's users will see this log, so it is read with the team's rights.
		if b, err := w.depot.Bundle(c.Bundle); err == nil && b.Team != "" {
			as, err := w.c.As(b.Team, c.App)
			if err != nil {
				continue
			}
			log = w.excerpt(ctx, as, w.objectsOf(ctx, []string{c.App}), health.Restarted)
		}
		w.storeLog(ctx, c.App, c.Key, c.Bundle, log)
	}
}

func (w *Worker) objectsOf(ctx context.Context, apps []string) (refs []cluster.Ref) {
	for _, app := range apps {
		if inv, _, err := records.ReadInventory(ctx, w.cfg.KV, app); err == nil {
			refs = append(refs, inv.Objects...)
		}
	}
	return refs
}

// storeLog stores a log. A rollback must not depend on that, so an error is only logged.
func (w *Worker) storeLog(ctx context.Context, app, key string, bundle wire.Digest, e failurelog.Excerpt) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	if err := (records.FailureLog{App: app, Key: key, Bundle: bundle, Excerpt: e}).Add(ctx, w.cfg.KV); err != nil {
		w.log.Warn("log of a failed container not stored", "app", app, "err", err)
	}
}

// excerpt reads the log of the container with the clearest fault. It ignores faults that are weaker than least.
func (w *Worker) excerpt(ctx context.Context, as *cluster.Cluster, refs []cluster.Ref, least health.Fault) failurelog.Excerpt {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	c, now := health.FindCulprit(ctx, as, refs), time.Now().UTC().Truncate(time.Second)
	if c.Fault < least {
		return failurelog.Excerpt{At: now, Missing: "the site found no container that had started and failed"}
	}
	log, err := readLog(ctx, as, c)
	if err != nil { // the kubelet may have restarted the container meanwhile
		c.Previous = !c.Previous
		if other, otherErr := readLog(ctx, as, c); otherErr == nil {
			log, err = other, nil
		}
	}
	e := failurelog.Excerpt{At: now, Namespace: c.Namespace, Pod: c.Pod, Container: c.Container, Previous: c.Previous}
	switch e.Lines = failurelog.Tail(secrets.Redact(log, w.secretValues())); {
	case err != nil:
		e.Missing = "the site could not read the log: " + wire.OneLine(err.Error())
	case len(e.Lines) == 0:
		e.Missing = "the container wrote nothing"
	}
	return e
}

// secretValues returns the active apps' secrets from Git. A failing program often prints its configuration, so these
// are redacted from logs.
func (w *Worker) secretValues() (all []secrets.Value) {
	for _, a := range depot.ByName(w.depot.Current()) {
		if len(a.Secrets) == 0 {
			continue
		}
		if b, err := w.depot.Bundle(a.Bundle); err == nil {
			values, _ := releases.SecretsOf(w.cfg.Identity, a, b) // secrets that cannot be opened have reached no pod
			all = slices.Concat(all, values)
		}
	}
	return all
}

func readLog(ctx context.Context, c *cluster.Cluster, of health.Culprit) (string, error) {
	query := url.Values{"container": {of.Container}, "previous": {strconv.FormatBool(of.Previous)}, "tailLines": {strconv.Itoa(failurelog.MaxLines)}}
	address := fmt.Sprintf("%s/api/v1/namespaces/%s/pods/%s/log?%s", strings.TrimSuffix(c.Config.Host, "/"), of.Namespace, of.Pod, query.Encode())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return "", err
	}
	answer, err := c.HTTP.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = answer.Body.Close() }() // only read
	data, err := io.ReadAll(io.LimitReader(answer.Body, maxLogBytes))
	switch log := string(data); {
	case err != nil:
		return "", err
	case answer.StatusCode != http.StatusOK:
		return "", fmt.Errorf("the API server answers %s", answer.Status)
	case strings.HasPrefix(log, "unable to retrieve container logs for "): // the kubelet sends this with status 200
		return "", errors.New("the kubelet has removed the container")
	default:
		return log, nil
	}
}
