// Package collect gathers the metrics of one node, its ingress and its workloads, and the metrics and logs of its pods,
// into spools on the node's disk. The site's leader takes them from there.
//
// While telemetry is off the package touches no file and holds no data. Spools that exist stay on disk.
package collect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/contract/telemetry"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/telemetry/podlogs"
	"github.com/atollhq/atoll/pkg/telemetry/spool"
)

// pollEvery is the time between two reads of the logs and of the settings.
const pollEvery = 5 * time.Second

// Config is what a Collector needs.
type Config struct {
	Node, Dir string
	// LogDir is the kubelet's directory of pod logs.
	LogDir string
	// AuditLogs are read while the settings ask for them.
	AuditLogs []AuditLog
	// Settings returns false while telemetry is off.
	Settings func() (telemetry.Settings, bool)
	// Pods returns the node's pods, and false while they are not known.
	Pods func() ([]Pod, bool)
	// Host returns the node's own metrics.
	Host func() []Metric
	// Requests returns the ingress's counts. It may be nil, as may Usage.
	Requests func() []traffic.Counts
	// Usage returns the node's containers.
	Usage func(context.Context) ([]Usage, error)
	Now   func() time.Time
}

// Collector is a run.Component.
type Collector struct {
	cfg  Config
	logs *podlogs.Follower // used by ReadLogs alone
	// auditRead has the version at which ReadAudit last reached the end of each log.
	auditRead map[string]fileVersion
	routes    routes    // used by Scrape alone
	workloads workloads // likewise

	mu        sync.Mutex
	spools    [telemetry.Audit + 1]*spool.Spool
	unwritten [telemetry.Streams]int64 // samples that the disk did not take

	// A lock of their own, because mu is held during writes, and `atoll status` must answer when the disk hangs.
	findingsMu sync.Mutex
	findings   map[string]finding // by subject
}

// New returns a collector that does nothing until it runs.
func New(cfg Config) *Collector { return &Collector{cfg: cfg, auditRead: map[string]fileVersion{}} }

// Name implements run.Component.
func (c *Collector) Name() string { return "telemetry" }

// Run implements run.Component.
func (c *Collector) Run(ctx context.Context, ready func()) error {
	ready()
	defer c.Close()
	var scraped time.Time
	for range loop.NowAndEvery(ctx, pollEvery) {
		if settings, on := c.cfg.Settings(); !on {
			c.Close()
		} else {
			if time.Since(scraped) > settings.Interval-pollEvery/2 {
				scraped = time.Now()
				c.Scrape(ctx)
			}
			c.ReadAudit()
			c.ReadLogs()
		}
	}
	return nil
}

// Close frees all memory and files. The collector can be used again.
func (c *Collector) Close() {
	if c.logs != nil {
		c.logs.Close()
		c.logs = nil
	}
	clear(c.auditRead)
	c.routes, c.workloads = routes{}, workloads{}
	c.mu.Lock()
	clear(c.spools[:])
	c.mu.Unlock()
	c.findingsMu.Lock()
	c.findings = nil
	c.findingsMu.Unlock()
}

// open returns a stream's spool. The caller holds c.mu.
func (c *Collector) open(stream telemetry.Stream) (*spool.Spool, error) {
	if c.spools[stream] == nil {
		s, err := spool.Open(filepath.Join(c.cfg.Dir, stream.String()))
		if err != nil {
			return nil, fmt.Errorf("open the spool of %s: %w", stream, err)
		}
		c.spools[stream] = s
	}
	return c.spools[stream], nil
}

// Scrape stores one sample of each metric.
func (c *Collector) Scrape(ctx context.Context) {
	millis := c.cfg.Now().Unix() * 1000 // whole seconds compress better
	pods, known := c.cfg.Pods()
	own := slices.Concat(c.cfg.Host(), c.spoolMetrics(), c.auditMetrics())
	if known {
		own = append(own, podCounts(pods)...)
	}
	c.storeSeries(telemetry.NodeMetrics, seriesOf(own, millis))
	// These go with the pods' metrics, so that under a small budget they delay neither the node's nor the audit logs.
	apps := c.ingressSeries(millis)
	if known {
		apps = append(apps, c.workloadSeries(ctx, pods, millis)...)
	}
	series, failures := scrapePods(ctx, pods, millis)
	if ctx.Err() != nil { // the pods are not down
		series, failures = nil, nil
	}
	c.storeSeries(telemetry.PodMetrics, append(apps, series...))
	c.report("scrape", failures)
}

func (c *Collector) ingressSeries(millis int64) []telemetry.Series {
	if c.cfg.Requests == nil {
		return nil
	}
	series, err := c.routes.series(c.cfg.Requests(), time.UnixMilli(millis))
	c.report("routes", err)
	return series
}

func (c *Collector) workloadSeries(ctx context.Context, pods []Pod, millis int64) []telemetry.Series {
	if c.cfg.Usage == nil {
		return nil
	}
	usage, err := c.cfg.Usage(ctx)
	if c.report("workloads", usageProblem(err)); err != nil {
		return nil
	}
	return seriesOf(c.workloads.metrics(pods, usage), millis)
}

func (c *Collector) storeSeries(stream telemetry.Stream, series []telemetry.Series) {
	samples := telemetry.CountSamples(series)
	if samples > 0 && c.store(stream, telemetry.EncodeSeries(series), samples, nil) != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.unwritten[stream] += int64(samples)
	}
}

func (c *Collector) store(stream telemetry.Stream, plain []byte, items int, checkpoint []byte) error {
	settings, on := c.cfg.Settings()
	if !on {
		return errOff
	}
	limit := settings.SpoolBytes / 4
	switch stream {
	case telemetry.PodLogs:
		limit *= 2
	case telemetry.Audit:
		limit = math.MaxInt64 // followAudit keeps the limit
	}
	record := spool.Record{Data: telemetry.Compress(plain), Items: items, PlainBytes: len(plain), Checkpoint: checkpoint}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, err := c.open(stream)
	if err == nil {
		if checkpoint == nil { // the position in the pods' logs must outlive a record that is not theirs
			record.Checkpoint = s.Checkpoint()
		}
		before := s.Dropped().Full
		if err = s.Append(record, limit); s.Dropped().Full > before {
			c.report("full "+stream.String(), spoolFull(stream, s.Dropped().Full))
		}
	}
	c.report("write "+stream.String(), diskProblem(err))
	return err
}

var errOff = errors.New("telemetry is off")

// ReadLogs stores the lines that pods have written since the last call.
func (c *Collector) ReadLogs() {
	pods, known := c.cfg.Pods()
	err := c.openLogs()
	gaps := 0
	if err == nil && !known {
		c.logs.Hold()
	} else if err == nil {
		listed := make([]podlogs.Pod, len(pods))
		for i, p := range pods {
			listed[i] = podlogs.Pod{Dir: p.Namespace + "_" + p.Name + "_" + p.UID, Wanted: p.Annotations[AnnotationLogs] == "true"}
		}
		err = c.logs.Poll(listed, func(logs []telemetry.Log, checkpoint []byte) error {
			return c.store(telemetry.PodLogs, telemetry.EncodeLogs(logs), telemetry.CountLines(logs), checkpoint)
		})
		gaps, c.logs.Gaps = c.logs.Gaps, 0
	}
	c.report("read logs", logsProblem(err, pods))
	if gaps > 0 {
		c.report("gap", logGap())
	}
}

// StoreLogs adds lines that come from no pod to the spool of logs.
func (c *Collector) StoreLogs(logs []telemetry.Log) error {
	return c.store(telemetry.PodLogs, telemetry.EncodeLogs(logs), telemetry.CountLines(logs), nil)
}

func (c *Collector) openLogs() error {
	if c.logs != nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s, err := c.open(telemetry.PodLogs)
	if err == nil {
		c.logs, err = podlogs.New(c.cfg.LogDir, s.Checkpoint())
	}
	return err
}

// spoolMetrics has every series from the start, because Prometheus sees no increase in a counter's first sample.
func (c *Collector) spoolMetrics() []Metric {
	c.mu.Lock()
	defer c.mu.Unlock()
	var bytes int64
	var metrics, logs spool.Dropped
	for stream := range telemetry.Streams {
		s, err := c.open(stream)
		if err != nil {
			return nil // store reports it
		}
		sum, d := &metrics, s.Dropped()
		if stream == telemetry.PodLogs {
			sum = &logs
		}
		sum.Full, sum.Refused, sum.Damaged = sum.Full+d.Full+c.unwritten[stream], sum.Refused+d.Refused, sum.Damaged+d.Damaged
		bytes += s.Bytes()
	}
	dropped := func(n int64, reason, signal string) Metric {
		return Metric{"atoll_telemetry_dropped_total", []string{"reason", reason, "signal", signal}, float64(n)}
	}
	return []Metric{
		{"atoll_telemetry_spool_bytes", nil, float64(bytes)},
		dropped(logs.Damaged, "damaged", "logs"), dropped(metrics.Damaged, "damaged", "metrics"),
		dropped(logs.Full, "full", "logs"), dropped(metrics.Full, "full", "metrics"),
		dropped(logs.Refused, "refused", "logs"), dropped(metrics.Refused, "refused", "metrics"),
	}
}
