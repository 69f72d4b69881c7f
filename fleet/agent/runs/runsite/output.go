package runsite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
)

const (
	logTimeout  = 15 * time.Second
	logAttempts = 3
)

// logIsGone matches the errors that the kubelet sends as if they were the log, with status 200.
var logIsGone = regexp.MustCompile(`^(unable to retrieve container logs for |failed to try resolving symlinks in path "/var/log/pods/).*$`)

// collect stores the end of each container's log. A log that stays unreadable, as on a dead node, delays no result.
func (r *Runner) collect(ctx context.Context, one *run, pod *corev1.Pod) error {
	names := startedContainers(pod)
	logCtx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	var output []runapi.Output
	var failure error
	for _, name := range names {
		o, err := r.readLog(logCtx, pod, name, one.record.Order.Work.OutputBytes/len(names))
		if err != nil {
			o.Problem, failure = runapi.Line(err.Error()), err
		}
		output = append(output, o)
	}
	if failure != nil {
		if one.logFailures++; one.logFailures < logAttempts {
			return failure
		}
	}
	return r.writeOutput(ctx, one.id, output)
}

func (r *Runner) readLog(ctx context.Context, pod *corev1.Pod, container string, maxBytes int) (runapi.Output, error) {
	o := runapi.Output{Container: container}
	log, err := r.cfg.Pods.Logs(ctx, pod, container, maxBytes+1) // a line has at least one byte
	if err != nil {
		return o, err
	}
	end := &tailWriter{keep: maxBytes + 1}
	_, err = io.Copy(end, log)
	switch err = errors.Join(err, log.Close()); {
	case logIsGone.Match(end.data):
		return o, errors.New("the node no longer has the container's log")
	case err == nil && !end.dropped:
		earlier, rotatedErr := r.cfg.Pods.RotatedLog(ctx, pod, container, maxBytes)
		if rotatedErr != nil {
			o.Problem = runapi.Line(fmt.Sprintf("a rotation may have taken earlier lines: %v", rotatedErr))
		}
		end.data, end.dropped = append(earlier[max(0, len(earlier)-maxBytes):], end.data...), len(earlier) > 0
	}
	o.Text, o.Truncated = runapi.Tail(string(end.data), maxBytes)
	o.Truncated = o.Truncated || end.dropped
	return o, err
}

// tailWriter keeps the last bytes that are written to it.
type tailWriter struct {
	keep    int
	data    []byte
	dropped bool
}

func (w *tailWriter) Write(p []byte) (int, error) {
	if w.data = append(w.data, p...); len(w.data) > w.keep {
		w.data, w.dropped = append(w.data[:0], w.data[len(w.data)-w.keep:]...), true
	}
	return len(p), nil
}
