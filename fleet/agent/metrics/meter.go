// Package metrics judges a release by its app's metric rules: it scrapes the pods or the ingress, adds up the increase
// of their counters over a period, and compares a ratio or a quantile with the rule's limit.
//
// A period begins with its first event, and ends when it has lasted long enough and holds enough events. Periods follow
// one another for as long as the release runs. A breach fails the release only until the rule has passed once; after
// that it is a warning.
//
// The sums are stored in the site's datastore, and the pods' counters only in memory. A new leader therefore goes on
// with the period, and misses the events between the last scrape of the old leader and its own first.
package metrics

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/agent/cluster"
	"github.com/atollhq/atoll/fleet/agent/pace"
	"github.com/atollhq/atoll/fleet/agent/records"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyPrefix                     = "metrics/"
	recordFormat versioned.Format = 1
	maxProven                     = 8
)

// record is what the datastore keeps of an app.
type record struct {
	Key   string      `json:"key"` // App.Key of the release that is measured
	Since time.Time   `json:"since"`
	Rules []*progress `json:"rules,omitempty"`
	// Proven are the keys of the latest releases that passed here. An undo to one of them needs no new evidence, and
	// must not be rolled back to the release that was undone.
	Proven []string `json:"proven,omitempty"`
	// Breaches describes the enforced rules that are breached, for servers that do not lead.
	Breaches []string `json:"breaches,omitempty"`
}

// Meter measures the metric rules of one app. It is not safe for concurrent use.
type Meter struct {
	app     string
	record  record
	rules   []*rule
	unsaved bool
}

// Load reads an app's record. A damaged record counts as none. Errors: versioned.ErrNewer.
func Load(ctx context.Context, kv records.KV, app string) (*Meter, error) {
	data, _, err := kv.Get(ctx, keyPrefix+app)
	if err == nil {
		err = recordFormat.Check("the metrics record of "+app, data)
	}
	if err != nil {
		return nil, fmt.Errorf("read the figures of the metric rules: %w", err)
	}
	m := &Meter{app: app}
	if wire.Unmarshal(data, &m.record) != nil || slices.Contains(m.record.Rules, nil) {
		m.record = record{}
	}
	return m, nil
}

// Save stores the record if it has changed. After an error, the next call tries again.
func (m *Meter) Save(ctx context.Context, kv records.KV, epoch uint64) error {
	if !m.unsaved {
		return nil
	}
	m.record.Breaches = nil
	for _, r := range m.rules {
		if r.verdict() == wire.MetricsBreached {
			m.record.Breaches = append(m.record.Breaches, r.Name+": "+r.describe(r.Shown))
		}
	}
	data, err := recordFormat.Marshal(m.record)
	if err != nil {
		return err
	}
	_, revision, err := kv.Get(ctx, keyPrefix+m.app) // before the fence, so that a later leader's write fails this one
	if err != nil {
		return err
	}
	if err := records.Fence(ctx, kv, m.app, epoch); err != nil {
		return err
	}
	written, err := kv.Put(ctx, keyPrefix+m.app, data, revision)
	m.unsaved = err != nil || !written
	return err
}

// Breaches returns, by app, the enforced rules whose last period is breached, with their figures.
func Breaches(ctx context.Context, kv records.KV) (map[string][]string, error) {
	keys, err := kv.List(ctx, keyPrefix)
	if err != nil {
		return nil, err
	}
	byApp := map[string][]string{}
	for _, key := range keys {
		m, err := Load(ctx, kv, strings.TrimPrefix(key, keyPrefix))
		if err != nil {
			return byApp, err
		}
		if len(m.record.Breaches) > 0 {
			byApp[m.app] = m.record.Breaches
		}
	}
	return byApp, nil
}

// Forget deletes the record of a removed app.
func Forget(ctx context.Context, kv records.KV, app string) error {
	if data, _, err := kv.Get(ctx, keyPrefix+app); err != nil || data == nil {
		return err
	}
	return kv.Delete(ctx, keyPrefix+app)
}

// Follow makes the release with a key the one that is measured. Call it only while that release is healthy, when the
// pods of the one before have been replaced. deadline is the timeout of rules that have none.
func (m *Meter) Follow(key string, all []wire.HealthRule, deadline time.Duration, now time.Time) {
	if m.record.Key == key && m.rules != nil {
		return
	}
	old := m.record
	m.record.Rules, m.rules = nil, []*rule{}
	for _, spec := range all {
		if spec.Metrics == nil {
			continue
		}
		r := &rule{progress: old.progressOf(spec, key), timeout: cmp.Or(spec.Timeout, deadline)}
		r.query, r.invalid = newQuery(spec.Metrics)
		m.record.Rules, m.rules = append(m.record.Rules, r.progress), append(m.rules, r)
	}
	if old.Key != key {
		m.record.Key, m.record.Since = key, now.UTC()
		m.unsaved = m.unsaved || len(old.Rules)+len(m.rules) > 0 // an app without rules gets no record
	}
}

// progressOf returns where a rule of the release with a key stands.
func (old *record) progressOf(spec wire.HealthRule, key string) *progress {
	p := &progress{Name: spec.Name, Measures: fmt.Sprint(spec.Metrics.Ratio, spec.Metrics.Quantile)}
	if spec.Metrics.Ingress != "" {
		p.Measures += spec.Metrics.Ingress + spec.Metrics.Path
	}
	p.Passed = slices.Contains(old.Proven, key)
	for _, was := range old.Rules {
		switch {
		case was.Name != p.Name || was.Measures != p.Measures:
		case old.Key == key:
			return was
		case was.Last == nil && !was.Passed: // replaced before its first period ended
			p.Before = was.Before
		default:
			p.Before = was.Last
		}
	}
	return p
}

// Scrape reads the figures of the rules that are due, and returns when to call it again. ingress may be nil.
func (m *Meter) Scrape(ctx context.Context, c *cluster.Cluster, ingress traffic.Reader, every pace.Intervals) (again time.Duration) {
	again = every.Probe
	for _, r := range m.rules {
		interval := min(max(r.query.rule.Period/10, every.Health), every.Probe)
		if r.query.rule.Ingress != "" && r.quiet < quietScrapes && r.problem == nil { // counting should begin soon
			interval = every.Health
		}
		if again = min(again, interval); time.Since(r.scrapedAt) < interval/2 { // watches cause further reconciles
			continue
		}
		readings, err := []reading(nil), r.invalid
		switch {
		case err != nil:
		case r.query.rule.Ingress != "":
			readings, err = r.scrapeIngress(ctx, c, ingress)
		default:
			readings, err = scrape(ctx, c, r.query)
		}
		m.observe(r, readings, err, time.Now())
	}
	return again
}

// Pause leaves the events and the time between the last scrape and the next one out of the open periods.
func (m *Meter) Pause() {
	for _, r := range m.rules {
		r.pods, r.scrapedAt, r.problem, r.quiet = nil, time.Time{}, nil, 0
	}
}

func (m *Meter) observe(r *rule, readings []reading, err error, now time.Time) {
	m.unsaved = r.observe(readings, err, now) || m.unsaved
	if proven := &m.record.Proven; m.proven() && !slices.Contains(*proven, m.record.Key) {
		*proven = append((*proven)[max(len(*proven)+1-maxProven, 0):], m.record.Key)
	}
}

// proven reports whether the release has passed all enforced rules, of which there may be none.
func (m *Meter) proven() bool {
	return !slices.ContainsFunc(m.rules, func(r *rule) bool { return r.query.rule.Enforced() && !r.Passed })
}
