package fetch

import (
	"context"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/remedy"
)

// For a team's files, a host is configured only if its settings name the team. Any other host gets the treatment of an
// untrusted plan: HTTPS, a public address and no login. Unlike such a plan, a team does not inherit a host's CA or its
// private address either, because a team deploys what the hub fetches, and so could read an internal server that asks
// for no login.

// AllTeams in Host.Teams shares a host with every team.
const AllTeams = "*"

func (h Host) serves(team string) bool {
	return team == "" || slices.Contains(h.Teams, team) || slices.Contains(h.Teams, AllTeams)
}

// teamOf returns the team whose limits apply to a request, or "".
func (f *Fetcher) teamOf(ctx context.Context) string {
	if f.cfg.Personal {
		return ""
	}
	return team.From(ctx)
}

// withTeamHint completes a remedy that points to a host's settings, which may well exist for the platform.
func (f *Fetcher) withTeamHint(ctx context.Context, err error) error {
	if name, try := f.teamOf(ctx), remedy.Of(err); name != "" && strings.Contains(try, f.cfg.HostsHint) {
		return remedy.Instead(err, "ask an administrator: %s; its key teams must name %s", try, name)
	}
	return err
}
