package commitstatus

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

func rolloutsWith(statuses ...api.RolloutStatus) (all []*api.Rollout) {
	for i, status := range statuses {
		r := &api.Rollout{Spec: api.RolloutSpec{Apps: []string{"a", "b"}}, Status: status}
		r.Name = fmt.Sprint("r", i)
		all = append(all, r)
	}
	return all
}

func TestJudge(t *testing.T) {
	var (
		running    = api.RolloutStatus{State: api.RolloutRunning}
		baking     = api.RolloutStatus{State: api.RolloutBaking}
		halted     = api.RolloutStatus{State: api.RolloutHalted}
		done       = api.RolloutStatus{State: api.RolloutDone}
		staged     = api.RolloutStatus{State: api.RolloutDone, Totals: api.SiteCounts{Staged: 1}}
		failed     = api.RolloutStatus{State: api.RolloutDone, Failures: 3}
		partly     = api.RolloutStatus{State: api.RolloutRunning, Replaced: map[string]string{"a": "later"}}
		partlyDone = api.RolloutStatus{State: api.RolloutDone, Replaced: partly.Replaced}
		offline    = api.RolloutStatus{State: api.RolloutDone, Totals: api.SiteCounts{Sites: 2, Unreachable: 2}}
		oneBack    = api.RolloutStatus{State: api.RolloutDone, Totals: api.SiteCounts{Sites: 2, Healthy: 1, Unreachable: 1}}
		neverTried = api.RolloutStatus{State: api.RolloutDone, Totals: offline.Totals, Replaced: partly.Replaced}
	)
	for name, row := range map[string]struct {
		moments [][]api.RolloutStatus
		posts   string
	}{
		"baking is no news":           {[][]api.RolloutStatus{{{}}, {running}, {baking}, {done}}, "RollingOut Done"},
		"the worst rollout decides":   {[][]api.RolloutStatus{{done, running}, {running, halted}}, "RollingOut Halted"},
		"resumed":                     {[][]api.RolloutStatus{{halted}, {running}, {done}}, "Halted RollingOut Done"},
		"fixed by a later commit":     {[][]api.RolloutStatus{{halted}, {partlyDone}}, "Halted"},
		"one app replaced":            {[][]api.RolloutStatus{{running}, {partly}, {partlyDone}}, "RollingOut Replaced"},
		"replaced when done":          {[][]api.RolloutStatus{{done}, {partlyDone}, nil}, "Done"},
		"a window, then a late site":  {[][]api.RolloutStatus{{staged}, {done}, {staged}}, "RollingOut Done"},
		"a late halt":                 {[][]api.RolloutStatus{{done}, {halted}, nil}, "Done Halted"},
		"all sites are offline":       {[][]api.RolloutStatus{{offline}}, "RollingOut"},
		"the first site returns":      {[][]api.RolloutStatus{{offline}, {oneBack}, {offline}}, "RollingOut Done"},
		"replaced while offline":      {[][]api.RolloutStatus{{offline}, {neverTried}}, "RollingOut Replaced"},
		"no halt rule":                {[][]api.RolloutStatus{{failed}}, "Failed"},
		"deleted while it rolled out": {[][]api.RolloutStatus{{running}, nil}, "RollingOut Replaced"},
	} {
		var commit api.ReportedCommit
		var posts []string
		for _, statuses := range row.moments {
			commit = judge(commit, rolloutsWith(statuses...))
			if isPending(commit) {
				posts, commit.Delivery = append(posts, commit.State), api.DeliveryPosted
			}
		}
		if got := strings.Join(posts, " "); got != row.posts {
			t.Errorf("%s: posted %s, want %s", name, got, row.posts)
		}
	}
}

func TestUpdate(t *testing.T) {
	f := facts{refused: &api.RefusedCommit{Commit: "first", Reason: "🐛\n" + strings.Repeat("é", 500)}}
	report := update(api.CommitStatusReport{}, f)
	if got := report.Commits[0].Description; got != "refused: ? "+strings.Repeat("é", 126)+"..." {
		t.Errorf("GitHub would refuse %q", got)
	}
	f.releases, f.rollouts = []release{{name: "r", number: 1, commit: "first"}}, map[string][]*api.Rollout{"r": rolloutsWith(api.RolloutStatus{})}
	report = update(report, f)
	if len(report.Commits) != 1 || report.Commits[0].State != api.CommitRollingOut {
		t.Fatalf("a commit that is accepted at the second try: %+v", report)
	}
	for delivery, want := range map[string]int{api.DeliveryPosted: recentCommits + 1, api.DeliveryPending: maxCommits} {
		later := *report.DeepCopy()
		for i := range 2 * maxCommits {
			later.Commits[0].Delivery = delivery
			later = update(later, facts{refused: &api.RefusedCommit{Commit: fmt.Sprint(i)}, rollouts: f.rollouts})
		}
		if len(later.Commits) != want {
			t.Errorf("%d commits are kept when all are %s, want %d", len(later.Commits), delivery, want)
		}
	}
}

func TestOutbox(t *testing.T) {
	var o outbox
	now, notFound := time.Unix(0, 0), &refusal{status: http.StatusNotFound}
	report := &api.CommitStatusReport{Commits: []api.ReportedCommit{{Commit: "head", Delivery: api.DeliveryPending}, {Commit: "lost", Delivery: api.DeliveryPending}}}
	expect := func(why string, after time.Duration, want int) {
		t.Helper()
		if got := o.next(report.Commits, now.Add(after)); got != want {
			t.Fatalf("%s: next is %d, want %d", why, got, want)
		}
	}
	for range 2 * maxRefusals {
		o.record(report, 0, notFound, now)
	}
	expect("a failure pauses", time.Minute, -1)
	expect("the head is never given up", lastRetry, 0)
	o.record(report, 0, &refusal{status: http.StatusTooManyRequests, retryAfter: time.Hour}, now)
	expect("a rate limit is kept", time.Hour-time.Second, -1)
	o.record(report, 0, nil, now)
	o.record(report, 1, notFound, now)
	expect("an older commit pauses", 0, -1)
	report.Commits[0].Delivery = api.DeliveryPending
	expect("the head does not wait for that pause", 0, 0)
	o.record(report, 0, nil, now)
	for range maxRefusals {
		expect("an older commit is retried", lastRetry, 1)
		o.record(report, 1, notFound, now)
	}
	expect("a lost commit is given up", time.Hour, -1)
}
