package fleet_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/tests/lab"
)

const (
	// shortestSickness gives a harmless-looking sickness the time to do harm.
	shortestSickness = 30 * time.Second
	// longestSickness is the deadline of a shop that stays closed. Times are judged by the benchmark.
	longestSickness = 90 * time.Second
	// twoHoldersFor is how long two servers may have the virtual IP while it moves.
	twoHoldersFor = 10 * time.Second
)

// sickRecord is what was seen while a server was sick. Durations count from the beginning, and 0 means never.
type sickRecord struct {
	takings
	began           time.Time
	node, promise   string
	named, setAside time.Duration
	mustName        []string
	cause           string // from the patient's Node
	verdict, shown  string // the hub's, when it named the machine or else at the end
	twoHolders      time.Duration
	loads           []float64
	statuses        []seenStatus
	ended           bool // the patient's machine
}

// seenStatus is one run of `atoll status`.
type seenStatus struct {
	node     *lab.Node
	at       time.Duration
	text     string
	answered bool
}

func (r sickRecord) String() string {
	when := func(d time.Duration, occurred bool) string {
		if !occurred {
			return "never"
		}
		return fmt.Sprintf("%.0f s", d.Seconds())
	}
	text := fmt.Sprintf("%s: closed %.0f of %.0f s, resumed %s, then %d of %d (%.1f %%), named %s, set aside %s", r.node, r.closed.Seconds(),
		r.length.Seconds(), when(r.resumed, r.steady()), r.acknowledged, r.later, 100*r.share(), when(r.named, r.named > 0), when(r.setAside, r.setAside > 0))
	if r.ended {
		text += ", machine off"
	}
	return text + fmt.Sprintf("; promise %s; load %.0f to %.0f; mark: %.120s; hub: %s", r.promise, slices.Min(r.loads), slices.Max(r.loads), r.cause, r.verdict)
}

func mentionsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool {
		return regexp.MustCompile(`\b` + regexp.QuoteMeta(word) + `\b`).MatchString(text)
	})
}

func loadAverage() (load float64) {
	text, _ := os.ReadFile("/proc/loadavg") // the figure only explains a slow run
	_, _ = fmt.Sscan(string(text), &load)
	return load
}

// suffer begins a sickness, and returns while it lasts: when the shop has coped, or after longestSickness.
func (p *patient) suffer(s sickness) (r sickRecord) {
	p.t.Helper()
	if s.prepare != nil {
		s.prepare(p)
	}
	var node corev1.Node
	eventually(p.t, time.Minute, "the patient's Node", func() error { return p.get(p.peer, "/api/v1/nodes/"+p.node.Hostname(), &node) })
	r.node, r.promise, r.began = p.node.Hostname(), node.Annotations[promiseAnnotation], time.Now()
	p.logf("%s begins on %s; its peer is %s", s.name, r.node, p.peer.Hostname())
	s.begin(p)
	if s.creeps {
		r.began = time.Now()
	}

	// Each watcher has its own goroutine and its own fields, because each may wait for a server that does not answer.
	ctx, stop := context.WithCancel(p.t.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() { r.twoHolders = p.watchHolders(ctx) })
	watching.Go(func() { r.setAside, r.cause = p.watchTaint(ctx, r.began) })
	statuses := make([][]seenStatus, len(p.nodes))
	for i, n := range p.nodes {
		watching.Go(func() { statuses[i] = watchStatus(ctx, n, r.began) })
	}
	for range loop.NowAndEvery(ctx, 500*time.Millisecond) {
		if p.observe(s, &r) {
			break
		}
	}
	stop()
	watching.Wait()
	r.statuses = slices.Concat(statuses...)
	asking, cancel := context.WithTimeout(p.t.Context(), 10*time.Second)
	defer cancel()
	state, err := p.node.Status(asking)
	r.ended = err == nil && state.State == lab.StateOff
	return r
}

// observe updates the record, and reports whether the sickness has lasted long enough.
func (p *patient) observe(s sickness, r *sickRecord) bool {
	r.takings, r.loads = countTakings(r.began, p.sales.since(r.began)), append(r.loads, loadAverage())
	p.askHub(s, r)
	sells := s.incurable || (r.steady() && r.share() >= leastShare)
	named := r.named > 0 || len(r.mustName) == 0
	return (sells && named && r.length >= max(s.lasts, shortestSickness)) || r.length >= longestSickness
}

// askHub polls the hub's API, and starts the costly `site show` only to confirm that a person sees the name too.
func (p *patient) askHub(s sickness, r *sickRecord) {
	r.mustName = []string{r.node}
	if s.names != nil {
		r.mustName = s.names(p)
	}
	t, err := p.hubVerdict()
	if r.named > 0 || err != nil {
		return
	}
	r.verdict = t.Line(time.Now())
	words := r.mustName
	if len(words) == 0 {
		words = []string{r.node}
	}
	if !t.Current() || !mentionsAny(t.Text, words...) || !regexp.MustCompile(s.says).MatchString(t.Text+" "+t.Remedy) {
		return
	}
	at := time.Since(r.began)
	r.shown, err = p.hub.ask("fleet", "site", "show", shopName)
	if err == nil && mentionsAny(verdictLine.FindString(r.shown), words...) {
		r.named, r.verdict = at, r.verdict+" Try: "+t.Remedy
	}
}

var verdictLine = regexp.MustCompile(`(?m)^Verdict: .*`)

// watchHolders returns the longest time for which several servers had the virtual IP.
func (p *patient) watchHolders(ctx context.Context) (longest time.Duration) {
	single := time.Now()
	for range loop.NowAndEvery(ctx, 500*time.Millisecond) {
		if len(p.holders()) < 2 {
			single = time.Now()
		}
		longest = max(longest, time.Since(single))
	}
	return longest
}

// watchTaint returns when the patient was first seen to be unfit, and why.
func (p *patient) watchTaint(ctx context.Context, began time.Time) (time.Duration, string) {
	for range loop.Every(ctx, time.Second) {
		var node corev1.Node
		if p.get(p.peer, "/api/v1/nodes/"+p.node.Hostname(), &node) == nil && isUnfit(&node) {
			return time.Since(began), node.Annotations[unfitTaint]
		}
	}
	return 0, ""
}

// watchStatus lets its last run finish, so that a status that hangs is on record.
func watchStatus(ctx context.Context, n *lab.Node, began time.Time) (all []seenStatus) {
	for range loop.Every(ctx, 12*time.Second) {
		if ctx.Err() != nil {
			break
		}
		asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
		seen := seenStatus{node: n, at: time.Since(began)}
		out, err := n.Exec(asking, "atoll", "status")
		cancel()
		if errors.Is(err, lab.ErrOff) {
			continue
		}
		seen.text, seen.answered = out, err == nil
		if err != nil {
			seen.text += err.Error()
			seen.answered = errors.As(err, new(*lab.ExitError)) && !strings.Contains(seen.text, "ask the node for its status")
		}
		all = append(all, seen)
	}
	return all
}

// judge fails the test for each promise that the record breaks.
func (p *patient) judge(s sickness, r sickRecord) {
	p.t.Helper()
	switch {
	case s.incurable:
	case !r.steady():
		p.t.Errorf("sales have not resumed while the sickness lasted: closed for %.0f of %.0f s", r.closed.Seconds(), r.length.Seconds())
	case r.share() < leastShare:
		p.t.Errorf("after sales had resumed, only %d of %d succeeded", r.acknowledged, r.later)
	}
	if r.named == 0 && len(r.mustName) > 0 {
		p.t.Errorf("the hub has named none of %q with %q: %s", r.mustName, s.says, r.verdict)
	}
	if r.twoHolders > twoHoldersFor && !s.deaf {
		p.t.Errorf("two servers have held the virtual IP for %s", r.twoHolders.Round(time.Second))
	}
	const recovery = "--last-survivor"
	if strings.Contains(r.shown, recovery) {
		p.t.Errorf("the hub offers %s:\n%s", recovery, r.shown)
	}
	offers := func(seen seenStatus) bool {
		return strings.Contains(seen.text, recovery) && (seen.node != p.node || !s.hearsNobody)
	}
	if i := slices.IndexFunc(r.statuses, offers); i >= 0 {
		seen := r.statuses[i]
		p.t.Errorf("at %.0f s %s offers %s, while two servers have quorum:\n%s", seen.at.Seconds(), seen.node.Hostname(), recovery, seen.text)
	}
	silent := func(seen seenStatus) bool { return seen.node == p.node && !seen.answered }
	if i := slices.IndexFunc(r.statuses, silent); s.answers && i >= 0 {
		p.t.Errorf("at %.0f s the sick node's status does not answer: %s", r.statuses[i].at.Seconds(), r.statuses[i].text)
	}
}

// describe returns the record's details, and the cluster's present state.
func (p *patient) describe(r sickRecord) string {
	var text strings.Builder
	fmt.Fprintf(&text, "began at %s\n%s\n", r.began.UTC().Format(time.RFC3339Nano), r)
	for _, o := range p.sales.outages(r.began) {
		fmt.Fprintln(&text, "no sales for", o)
	}
	shown, err := p.hub.ask("fleet", "site", "show", shopName)
	fmt.Fprintf(&text, "\n== site show\n%s\n", cmp.Or(shown, fmt.Sprint(err)))
	ctx, cancel := lab.Within(20*time.Second, "the list of objects")
	defer cancel()
	objects, err := p.peer.Exec(ctx, "atoll", "kubectl", "get", "nodes,pods,endpointslices,events", "-A", "-o", "wide")
	fmt.Fprintf(&text, "\n== objects\n%s\n", cmp.Or(objects, fmt.Sprint(err)))
	for _, seen := range r.statuses {
		fmt.Fprintf(&text, "\n== status of %s at %.0f s\n%s\n", seen.node.Hostname(), seen.at.Seconds(), seen.text)
	}
	return text.String()
}

// keepLogs saves the nodes' logs and a description under the subtest's name.
func (s *shop) keepLogs(description string) {
	root, err := lab.Repository()
	dir := filepath.Join(root, "out", "lab-logs", s.t.Name())
	if err == nil {
		err = errors.Join(s.lab.CopyLogs(dir), os.WriteFile(filepath.Join(dir, "seen.txt"), []byte(description), 0o644))
	}
	if err != nil {
		s.t.Errorf("keep the logs: %v", err)
	}
	s.t.Logf("the logs are in %s", dir)
}
