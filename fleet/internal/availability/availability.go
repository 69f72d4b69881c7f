// Package availability adds up how long sites could trade, could not, or were not known to. It does no I/O.
package availability

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/timeline"
	"github.com/atollhq/atoll/internal/duration"
	"github.com/atollhq/atoll/internal/remedy"
)

// The groupings. ByLabel is followed by the label's key.
const (
	BySite  = "site"
	ByCause = "cause"
	ByLabel = "label:"
)

// CauseNoRecord stands for the time in which a site sent no verdict.
const CauseNoRecord = "NoVerdict"

// Seconds divides the time of one or more sites. A site at risk trades.
type Seconds struct {
	Trading float64 `json:"tradingSeconds"`
	Down    float64 `json:"cannotTradeSeconds"`
	Unknown float64 `json:"unknownSeconds"`
}

func (s *Seconds) add(state wire.TradeState, d time.Duration) {
	switch {
	case state.Trades():
		s.Trading += d.Seconds()
	case state == wire.CannotTrade:
		s.Down += d.Seconds()
	default:
		s.Unknown += d.Seconds()
	}
}

// Row is a site, a cause, or the sites with one value of a label.
type Row struct {
	Name  string `json:"name"`
	Sites int    `json:"sites"`
	Seconds
	// Outages counts the times that a site stopped trading.
	Outages int `json:"outages"`
	// Cause accounts for the most time unable to trade.
	Cause string `json:"cause,omitempty"`

	causes   map[string]time.Duration
	lastSite int
}

// Bucket is one bar of the chart.
type Bucket struct {
	From time.Time `json:"from"`
	Seconds
}

// Report is the answer of /v1/history/availability.
type Report struct {
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	By    string    `json:"by"`
	Total Row       `json:"total"`
	// Rows begin with the longest time unable to trade.
	Rows    []*Row   `json:"rows"`
	Buckets []Bucket `json:"buckets"`
	// BucketSeconds is an hour, a day or a week. Buckets begin at such a boundary in UTC.
	BucketSeconds int64    `json:"bucketSeconds"`
	Warnings      []string `json:"warnings,omitempty"`

	rows map[string]*Row
}

// ParseTime reads a duration before now, such as 30d, a date in UTC, or an RFC 3339 time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if d, err := duration.Parse(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, remedy.Wrap(fmt.Errorf("%.40q is neither a duration nor a time", text), "write 30d, 12h, 2026-11-01 or 2026-11-01T06:00:00+01:00")
}

// New returns an empty report. It shortens the period to what the hub keeps, with a warning.
func New(from, to time.Time, by string, now time.Time) (*Report, error) {
	if key, ok := strings.CutPrefix(by, ByLabel); by != BySite && by != ByCause && (!ok || len(validation.IsQualifiedName(key)) > 0) {
		return nil, remedy.Wrap(fmt.Errorf("sites cannot be grouped by %.80q", by), "use site, cause, or label:KEY, such as label:region")
	}
	r := &Report{By: by, Rows: []*Row{}, rows: map[string]*Row{}}
	if oldest := now.Add(-timeline.KeepFor); from.Before(oldest) {
		from, r.Warnings = oldest, []string{"the hub keeps 13 months, so the period begins on " + oldest.UTC().Format(time.DateOnly)}
	}
	if to.After(now) {
		to = now
	}
	if r.From, r.To = from.UTC(), to.UTC(); !from.Before(to) {
		return nil, remedy.Wrap(errors.New("the period is empty"), "let it begin before it ends, and within the last 13 months; a date means the start of that day")
	}
	step := 24 * time.Hour
	if length := to.Sub(from); length <= 3*step {
		step = time.Hour
	} else if length > 100*step {
		step *= 7
	}
	r.BucketSeconds = int64(step.Seconds())
	for at := r.From.Truncate(step); at.Before(to); at = at.Add(step) {
		r.Buckets = append(r.Buckets, Bucket{From: at})
	}
	return r, nil
}

// Site is the input for one site.
type Site struct {
	Name   string
	Labels map[string]string
	// From and Until bound the time in which the site was enrolled. Until is zero if it still is.
	From, Until time.Time
	// Verdicts are oldest first. Each holds until the next.
	Verdicts []wire.Event
}

// Add counts a site, unless it was not enrolled during the period.
func (r *Report) Add(site Site) {
	from, until := later(site.From, r.From), r.To
	if !site.Until.IsZero() && site.Until.Before(until) {
		until = site.Until
	}
	if !from.Before(until) {
		return
	}
	number, down := r.Total.Sites+1, false
	holds := wire.Event{State: wire.TradeUnknown, Subject: CauseNoRecord}
	for _, next := range append(slices.Clip(site.Verdicts), wire.Event{Time: until}) {
		if end := earlier(next.Time, until); end.After(from) {
			// An outage goes on through a time that is unknown, such as the servers' start.
			begins := holds.State == wire.CannotTrade && !down
			down = holds.State == wire.CannotTrade || (down && !holds.State.Trades())
			r.Total.count(number, holds, end.Sub(from), begins)
			if name, ok := r.rowName(site, holds); ok {
				if r.rows[name] == nil {
					r.rows[name] = &Row{Name: name}
					r.Rows = append(r.Rows, r.rows[name])
				}
				r.rows[name].count(number, holds, end.Sub(from), begins)
			}
			r.spread(holds.State, from, end)
			from = end
		}
		holds = next
	}
}

func (r *Report) rowName(site Site, holds wire.Event) (string, bool) {
	switch r.By {
	case BySite:
		return site.Name, true
	case ByCause:
		return cmp.Or(holds.Subject, CauseNoRecord), !holds.State.Trades()
	}
	return site.Labels[strings.TrimPrefix(r.By, ByLabel)], true
}

func (r *Row) count(site int, holds wire.Event, d time.Duration, begins bool) {
	if r.lastSite != site {
		r.Sites, r.lastSite = r.Sites+1, site
	}
	r.add(holds.State, d)
	if begins {
		r.Outages++
	}
	if holds.State == wire.CannotTrade {
		if r.causes == nil {
			r.causes = map[string]time.Duration{}
		}
		if r.causes[holds.Subject] += d; r.causes[holds.Subject] > r.causes[r.Cause] {
			r.Cause = holds.Subject
		}
	}
}

func (r *Report) spread(state wire.TradeState, from, until time.Time) {
	step := time.Duration(r.BucketSeconds) * time.Second
	for i := int(from.Sub(r.Buckets[0].From) / step); from.Before(until); i++ {
		end := earlier(r.Buckets[i].From.Add(step), until)
		r.Buckets[i].add(state, end.Sub(from))
		from = end
	}
}

// Finish sorts the rows, after the last Add.
func (r *Report) Finish() {
	slices.SortFunc(r.Rows, func(a, b *Row) int {
		return cmp.Or(cmp.Compare(b.Down, a.Down), cmp.Compare(int(b.Unknown), int(a.Unknown)), cmp.Compare(a.Name, b.Name))
	})
	if key, ok := strings.CutPrefix(r.By, ByLabel); ok && len(r.Rows) == 1 && r.Rows[0].Name == "" {
		r.Warnings = append(r.Warnings, "none of these sites has the label "+key)
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
