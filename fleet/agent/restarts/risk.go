package restarts

import (
	"context"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/agent/preflight"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/internal/retry"
)

const (
	keyRisk = "restarts/risk"
	// idleDryRuns is how often admission is asked while nothing visible changes. Each dry run is a line of audit log.
	idleDryRuns = 6 * time.Hour
	// scanWithin outlasts the longest timeout of a webhook.
	scanWithin = 40 * time.Second
)

// Risk says which pods could not start again. The zero value means that all could.
type Risk struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// ReadRisk returns what the leader has last published.
func ReadRisk(ctx context.Context, kv records.KV) (Risk, error) {
	risk, err := read[Risk](ctx, kv, keyRisk)
	if risk == nil {
		return Risk{}, err
	}
	return *risk, nil
}

// Run publishes the Risk until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var found []preflight.Trouble
	var tidied time.Time
	failures := 0
	for pause := m.cfg.Unit; retry.Sleep(ctx, pause); {
		round, cancel := context.WithTimeout(ctx, scanWithin+answerWithin)
		var err error
		found, err = m.assess(round, found)
		if err == nil && time.Since(tidied) > time.Hour {
			tidied, err = time.Now(), m.dropBaselines(round)
		}
		cancel()
		failures++
		if err == nil {
			failures = 0
		} else if failures == 3 { // once, and not for an API server that is starting
			m.cfg.Log.Warn("cannot tell whether pods could start again", "err", err)
		}
		pause = 3 * m.cfg.Unit
		if len(found) > 0 {
			pause = m.cfg.Unit
		}
	}
}

// assess publishes the troubles that the scan before has found too, since a scan may see a release half applied.
func (m *Monitor) assess(ctx context.Context, before []preflight.Trouble) (found []preflight.Trouble, err error) {
	scanning, cancel := context.WithTimeout(ctx, scanWithin)
	defer cancel()
	report, err := m.scan(scanning, idleDryRuns)
	if err != nil {
		return before, err
	}
	found = slices.DeleteFunc(slices.Clone(report.Troubles), func(t preflight.Trouble) bool { return !t.Running || t.Unneeded })
	lasting := slices.DeleteFunc(slices.Clone(found), func(t preflight.Trouble) bool {
		return !slices.ContainsFunc(before, func(earlier preflight.Trouble) bool { return earlier.ID == t.ID })
	})
	var risk Risk
	if len(lasting) > 0 {
		risk = Risk{describe(lasting), lasting[0].Remedy + "; until then, restart no pod and no node"}
	} else if len(found) > 0 {
		return found, nil // what an earlier leader has published may still hold
	}
	published, err := ReadRisk(ctx, m.cfg.KV)
	if err != nil || published == risk {
		return found, err
	}
	data, err := format.Marshal(risk)
	if err == nil {
		_, err = m.cfg.KV.Put(ctx, keyRisk, data, -1)
	}
	return found, err
}
