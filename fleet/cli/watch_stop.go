package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/internal/statustext"
	"github.com/atollhq/atoll/internal/prose"
)

// explainedCauses keeps the end of a watch on one screen.
const explainedCauses = 3

// explainStop says why a rollout is not done, at which sites, and what to run next.
func explainStop(r hubapi.Rollout, failures []hubapi.FailureGroup) string {
	lines := []string{rolloutLine(r)}
	if halt, halted := statustext.ParseHalt(r.Message); halted {
		lines[0] = r.Name + " has halted " + halt.Account()
	}
	for _, g := range failures[:min(len(failures), explainedCauses)] {
		lines = append(lines, strings.Join(rolloutFailure{FailureGroup: g}.lines(), "\n  "))
	}
	if more := len(failures) - explainedCauses; more > 0 {
		lines = append(lines, "and "+prose.Count(more, "other cause"))
	}
	return strings.Join(append(lines, "Try: "+nextCommand(r, failures)), "\n") + "\n"
}

func nextCommand(r hubapi.Rollout, failures []hubapi.FailureGroup) string {
	switch {
	case r.State == api.RolloutHeld:
		return fmt.Sprintf("`atoll fleet rollout resume %s` continues the rollout", r.Name)
	case r.State == api.RolloutHalted && slices.ContainsFunc(failures, stillRuns):
		return fmt.Sprintf("`atoll fleet rollout undo %s` rolls back the sites that still run the release", r.Name)
	case len(failures) > 0:
		return fmt.Sprintf("read the logs with `atoll fleet rollout show %s`, then push a fix or revert the commit", r.Name)
	}
	return fmt.Sprintf("`atoll fleet rollout show %s`", r.Name)
}

// stillRuns reports whether a site has failed with the release and has not rolled back.
func stillRuns(g hubapi.FailureGroup) bool {
	return !g.Undo && slices.ContainsFunc(g.Sites, func(s hubapi.FailedSite) bool { return s.Outcome == hubapi.OutcomeFailed })
}
