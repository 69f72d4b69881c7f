package render

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/fleet/render/repo"
)

const maxRunaways = 256

// runaways are the inputs that have exceeded a limit. The hub retries a pull or a site's rendering every minute, and
// would otherwise spend most of its time on one input. Entries expire, because an overloaded hub may have been the cause.
type runaways struct {
	mu  sync.Mutex
	all []runaway // oldest first
}

type runaway struct {
	activity
	input string // describes a whole job, or is the commit of a variant's owner
	times int
	until time.Time
}

// add remembers a failure for a pause that grows each time. An input without a name is not remembered.
func (rs *runaways) add(input string, a activity, pause time.Duration) {
	if input == "" {
		return
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	times := 1
	if i := slices.IndexFunc(rs.all, func(r runaway) bool { return r.input == input && r.app == a.app && r.variant == a.variant }); i >= 0 {
		times += rs.all[i].times
		rs.all = slices.Delete(rs.all, i, i+1)
	}
	rs.all = append(rs.all[max(0, len(rs.all)+1-maxRunaways):], runaway{a, input, times, time.Now().Add(time.Duration(times) * pause)})
}

func (rs *runaways) current() []runaway {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(rs.all), func(r runaway) bool { return time.Now().After(r.until) })
}

// ofJob returns the finding of a job that has failed as a whole, or nil.
func (rs *runaways) ofJob(input func() string) repo.Findings {
	input = sync.OnceValue(input)
	for _, r := range rs.current() {
		if r.app == "" && r.input == input() {
			return repo.Findings{r.Finding}
		}
	}
	return nil
}

func (rs *runaways) ofVariants(commitOf func(team string) string) (failed []activity) {
	for _, r := range rs.current() {
		if r.app != "" && r.input == commitOf(r.team) {
			failed = append(failed, r.activity)
		}
	}
	return failed
}

func (r *Renderer) commitOf(team string) string {
	if r.Commit == nil {
		return ""
	}
	return r.Commit(team)
}

// describeInput is equal for two renderings of the same commits and sites, and empty if the commits are not known.
func (r *Renderer) describeInput(fleet *repo.Fleet, sites []Site) string {
	if r.commitOf("") == "" {
		return ""
	}
	sum := sha256.New()
	fmt.Fprintln(sum, r.Accepted, r.commitOf(""))
	for _, t := range fleet.Teams {
		fmt.Fprintln(sum, r.commitOf(t.Name))
	}
	lines := make([]string, len(sites))
	for i, s := range sites {
		lines[i] = fmt.Sprint(s.Name, s.Labels, s.Variables)
	}
	slices.Sort(lines)
	fmt.Fprintln(sum, lines)
	return string(sum.Sum(nil))
}
