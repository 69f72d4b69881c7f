package commitstatus

import (
	"slices"

	"github.com/atollhq/atoll/fleet/api"
)

const (
	recentCommits = 20  // are followed even when done, for an undo or a late halt
	maxCommits    = 100 // bounds the Source object while the Git host is down
)

// release is a release with the source and the commit that caused it.
type release struct {
	name           string
	number         int64
	source, commit string
}

// facts are what the hub knows of one source at one moment.
type facts struct {
	refused  *api.RefusedCommit
	releases []release                 // of this source and after the report's LastRelease, oldest first
	rollouts map[string][]*api.Rollout // by release, sorted by name
}

// update returns the report with new commits added and all states current.
func update(report api.CommitStatusReport, f facts) api.CommitStatusReport {
	commits := slices.Clone(report.Commits)
	put := func(c api.ReportedCommit) {
		if i := slices.IndexFunc(commits, func(old api.ReportedCommit) bool { return old.Commit == c.Commit }); i >= 0 {
			c.Pipeline = commits[i].Pipeline // the new status must replace the old one
			commits = slices.Delete(commits, i, i+1)
		}
		commits = slices.Insert(commits, 0, c)
	}
	for _, r := range f.releases {
		put(api.ReportedCommit{Commit: r.commit, Release: r.name})
		report.LastRelease = r.number
	}
	// A refusal replaces nothing: when a commit is accepted at a second try, its refusal ends only after the release.
	if r := f.refused; r != nil && !slices.ContainsFunc(commits, func(c api.ReportedCommit) bool { return c.Commit == r.Commit }) {
		put(api.ReportedCommit{Commit: r.Commit, State: api.CommitRefused, Description: describe("refused: " + r.Reason), Delivery: api.DeliveryPending})
	}
	report.Commits = nil
	for i, c := range commits {
		if c.Release != "" {
			c = judge(c, f.rollouts[c.Release])
		}
		unfinished := !c.Final && (c.State == api.CommitRollingOut || c.State == api.CommitHalted)
		if i < recentCommits || ((unfinished || isPending(c)) && len(report.Commits) < maxCommits) {
			report.Commits = append(report.Commits, c)
		}
	}
	return report
}

func isPending(c api.ReportedCommit) bool { return c.Delivery == api.DeliveryPending }
