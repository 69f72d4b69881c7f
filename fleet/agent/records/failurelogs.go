package records

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/failurelog"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	// When a new app is rolled back, it is removed with its records. Its log has to outlive it, so all apps share one
	// record.
	keyFailureLogs                     = "failure-logs"
	failureLogsFormat versioned.Format = 1
	maxFailureLogs                     = 20
	maxLogsPerApp                      = 5 // so that one app's failures do not push out those of the others
)

// FailureLog is what the site has kept of one failed release of an app.
type FailureLog struct {
	App    string      `json:"app"`
	Key    string      `json:"key"` // App.Key
	Bundle wire.Digest `json:"bundle"`
	failurelog.Excerpt
}

type failureLogs struct {
	Logs []FailureLog `json:"logs"` // newest first
}

// readFailureLogs returns the stored logs. A damaged record counts as empty.
func readFailureLogs(ctx context.Context, kv KV) (logs []FailureLog, revision int64, err error) {
	data, revision, err := kv.Get(ctx, keyFailureLogs)
	if err == nil {
		err = failureLogsFormat.Check("the logs of failed containers", data)
	}
	var record failureLogs
	if err != nil || json.Unmarshal(data, &record) != nil {
		return nil, revision, err
	}
	return record.Logs, revision, nil
}

// Add stores the log and drops the oldest ones. If the same release has a log already, the new one replaces it, unless
// the new one is empty and the old one is not.
func (l FailureLog) Add(ctx context.Context, kv KV) error {
	for ctx.Err() == nil { // apps are reconciled in parallel
		old, revision, err := readFailureLogs(ctx, kv)
		if err != nil {
			return err
		}
		logs, ofApp := []FailureLog{l}, map[string]int{l.App: 1}
		for _, other := range old {
			switch same := other.App == l.App && other.Key == l.Key; {
			case same && len(l.Lines) == 0 && len(other.Lines) > 0:
				return nil
			case !same && ofApp[other.App] < maxLogsPerApp && len(logs) < maxFailureLogs:
				logs = append(logs, other)
				ofApp[other.App]++
			}
		}
		data, err := failureLogsFormat.Marshal(failureLogs{logs})
		if err != nil {
			return err
		}
		ok, err := kv.Put(ctx, keyFailureLogs, data, revision)
		if err != nil {
			return fmt.Errorf("store the log of %s: %w", l.App, err)
		}
		if ok {
			return nil
		}
	}
	return ctx.Err()
}

// FindFailureLog returns the log of an app's bundle. A bundle can fail several times, with different variables; the log
// nearest to at is the one that was asked for.
func FindFailureLog(ctx context.Context, kv KV, app string, bundle wire.Digest, at time.Time) (failurelog.Excerpt, error) {
	logs, _, err := readFailureLogs(ctx, kv)
	logs = slices.DeleteFunc(logs, func(l FailureLog) bool { return l.App != app || l.Bundle != bundle })
	if len(logs) == 0 {
		return failurelog.Excerpt{Missing: "the site has kept no log of this failure"}, err
	}
	nearest := logs[0]
	for _, l := range logs {
		if l.At.Sub(at).Abs() < nearest.At.Sub(at).Abs() {
			nearest = l
		}
	}
	return nearest.Excerpt, nil
}
