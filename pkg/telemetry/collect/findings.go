package collect

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/remedy"
)

// shownFor is how long a loss stays on the status page. The metrics count it for good.
const shownFor = 24 * time.Hour

type finding struct {
	err error
	at  time.Time
}

// report replaces the finding about a subject; nil removes it.
func (c *Collector) report(subject string, err error) {
	c.findingsMu.Lock()
	defer c.findingsMu.Unlock()
	if err == nil {
		delete(c.findings, subject)
		return
	}
	if c.findings == nil {
		c.findings = map[string]finding{}
	}
	c.findings[subject] = finding{err, c.cfg.Now()}
}

// Problems returns what fails now and what was lost recently, for `atoll status`.
func (c *Collector) Problems() (all []error) {
	c.findingsMu.Lock()
	defer c.findingsMu.Unlock()
	for _, subject := range slices.Sorted(maps.Keys(c.findings)) {
		if f := c.findings[subject]; c.cfg.Now().Sub(f.at) < shownFor {
			all = append(all, f.err)
		}
	}
	return all
}

func spoolFull(stream telemetry.Stream, total int64) error {
	return remedy.Wrap(fmt.Errorf("telemetry: the spool of %s was full, and has dropped %d %s so far", stream, total, stream.Unit()),
		"check that the site reaches a hub with a receiver; raise bytesPerDay or spoolBytes in spec.telemetry of SiteSettings")
}

func refused(stream telemetry.Stream, total int64, o telemetry.Outcome) error {
	return remedy.Wrap(fmt.Errorf("telemetry: %d %s of %s were refused and dropped so far: %s", total, stream.Unit(), stream, o.Cause),
		"%s", cmp.Or(o.Remedy, "read the hub's log"))
}

func damaged(stream telemetry.Stream, total int64) error {
	return remedy.Wrap(fmt.Errorf("telemetry: %d %s in the spool of %s were damaged and dropped so far", total, stream.Unit(), stream),
		"check the node's disk")
}

func diskProblem(err error) error {
	if err == nil {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("telemetry is not stored: %w", err), "%s",
		cmp.Or(remedy.Of(err), "check that the file system of the data directory is writable and not full"))
}

func usageProblem(err error) error {
	if err == nil {
		return nil
	}
	return remedy.Wrap(fmt.Errorf("telemetry: read the CPU and memory of workloads: %w", err), "if this lasts, read containerd's log")
}

// logsProblem also finds mistyped annotations, which would otherwise leave a pod out without a word.
func logsProblem(err error, pods []Pod) error {
	if err != nil && !errors.Is(err, errOff) {
		return remedy.Wrap(fmt.Errorf("telemetry: follow the logs of pods: %w", err), "check the node's disk")
	}
	for _, p := range pods {
		if v, ok := p.Annotations[AnnotationLogs]; ok && v != "true" && v != "false" {
			return remedy.Wrap(fmt.Errorf("telemetry: pod %s/%s has %s: %.40q", p.Namespace, p.Name, AnnotationLogs, v),
				`write "true" or "false"`)
		}
		known := []string{AnnotationPort, AnnotationPath, AnnotationKeep, AnnotationLogs}
		for name := range p.Annotations {
			if strings.HasPrefix(name, "telemetry.atoll.dev/") && !slices.Contains(known, name) {
				return remedy.Wrap(fmt.Errorf("telemetry: pod %s/%s has the unknown annotation %s", p.Namespace, p.Name, name),
					"write one of %s", strings.Join(known, ", "))
			}
		}
	}
	return nil
}

func logGap() error {
	return remedy.Wrap(errors.New("telemetry: log lines may be missing, because the kubelet rotated a file away before it was read"),
		"make the pod log less, or raise the kubelet's container-log-max-size")
}
