package metrics

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"k8s.io/apimachinery/pkg/types"
)

// result is one finished period.
type result struct {
	Value    float64 `json:"value"`
	Events   float64 `json:"events"`
	Breached bool    `json:"breached,omitempty"`
	// Unmatched means that no series matched the ratio's bad selector. Either nothing has ever failed, or a label's
	// value is wrong, and only a person can tell which.
	Unmatched bool `json:"unmatched,omitempty"`
}

// progress is what the datastore keeps of one rule.
type progress struct {
	Name     string `json:"name"`
	Measures string `json:"measures"` // figures of two releases are comparable only if this is equal

	Open    tally         `json:"open"`
	Elapsed time.Duration `json:"elapsed,omitempty"` // since the open period's first event
	Passed  bool          `json:"passed,omitempty"`  // in some period of this release

	Before *result `json:"before,omitempty"` // the previous release's last period
	Last   *result `json:"last,omitempty"`
	// Shown is the first period with Last's outcome. Reporting Last would cost every trading site a report per period.
	Shown *result `json:"shown,omitempty"`
}

// rule measures one metric rule for one release.
type rule struct {
	*progress
	query   query
	invalid error         // from newQuery
	timeout time.Duration // for which a problem is tolerated

	pods      map[types.UID]*counters // nil for a pod that has not answered yet
	scrapedAt time.Time
	quiet     int    // see quietScrapes
	absent    string // why no event can be counted, although nothing need be wrong
	problem   error
	problemAt time.Time
}

// observe takes in a scrape, and reports whether progress has changed enough to be stored.
func (r *rule) observe(readings []reading, err error, now time.Time) (changed bool) {
	if r.Open.events() > 0 && !r.scrapedAt.IsZero() {
		r.Elapsed += now.Sub(r.scrapedAt)
	}
	r.scrapedAt = now
	events := r.Open.events()
	var all model.Vector
	if err == nil {
		all, err = r.count(readings)
	}
	if r.problem == nil {
		r.problemAt = now
	}
	// A period does not end during a problem: the pod that cannot be read may be the one that fails.
	if r.problem = err; err != nil || r.Elapsed < r.query.rule.Period || r.Open.events() < float64(r.query.rule.MinEvents) {
		return r.Open.events() != events && !r.Passed // later periods only warn, and are not worth a write per scrape
	}
	last := &result{Value: r.Open.value(r.query), Events: r.Open.events()}
	last.Breached = last.Value > r.query.rule.Max
	last.Unmatched = len(r.query.bad.Matchers) > 0 && r.Open.Bad == 0 &&
		!slices.ContainsFunc(all, func(s *model.Sample) bool { return matches(s, r.query.bad) })
	if r.Shown == nil || r.Shown.Breached != last.Breached {
		r.Shown = last
	}
	r.Last, r.Passed, r.Open, r.Elapsed = last, r.Passed || !last.Breached, tally{}, 0
	return true
}

// count adds the pods' new events to the open period, and returns the samples of all pods.
func (r *rule) count(readings []reading) (all model.Vector, err error) {
	pods, badDeclared := make(map[types.UID]*counters, len(readings)), false
	for _, p := range readings {
		if pods[p.pod], err = r.pods[p.pod], cmp.Or(err, p.err); p.page != nil {
			all, badDeclared = append(all, p.page.Samples...), badDeclared || p.page.Declares(r.query.bad.Name)
		}
	}
	r.pods = pods
	if err := r.query.check(all, badDeclared); err != nil {
		return nil, err
	}
	answered := false
	for _, p := range readings {
		if p.page != nil {
			answered, err = true, cmp.Or(err, r.countPod(p))
		}
	}
	// Client libraries expose a labelled series only after its first event, so a missing one is no error.
	r.absent = ""
	if !slices.ContainsFunc(all, func(s *model.Sample) bool { return matches(s, r.query.total) }) {
		r.absent = r.query.whyAbsent(answered)
	}
	return all, err
}

func (q query) whyAbsent(answered bool) string {
	switch spec := q.rule; {
	case spec.Ingress != "" && answered:
		return "atoll's ingress has had no request for " + spec.Ingress + spec.Path
	case spec.Ingress != "":
		return "counting begins when the replaced pods have stopped"
	case answered:
		return "the pods expose no matching series of " + q.total.Name
	}
	return "no pod with " + q.rule.Pods + " is ready"
}

// countPod begins the period again after a fall, because the rises before it may have been changes of worker too.
func (r *rule) countPod(p reading) error {
	c := r.pods[p.pod]
	if c == nil || c.restarts != p.restarts {
		c = &counters{restarts: p.restarts, series: map[model.Fingerprint]counter{}}
		r.pods[p.pod] = c
	}
	selected := slices.DeleteFunc(slices.Clone(p.page.Samples), func(s *model.Sample) bool { return !r.query.selects(s) })
	if gains, trusted := c.advance(selected); trusted {
		r.Open.add(r.query, gains)
	} else {
		r.Open, r.Elapsed = tally{}, 0
	}
	if c.erratic != "" {
		return fmt.Errorf("%s keeps falling although no container has restarted; let the pod's workers share their counters", c.erratic)
	}
	return nil
}
