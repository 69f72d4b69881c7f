package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

// teamGrantOf builds a team grant from the flags.
func teamGrantOf(c *cli.Context, kind, name string) (*api.TeamGrant, error) {
	team, role := strings.TrimSpace(c.String("team")), c.String("role")
	wrong := func(problem, try string) error { return argument.Wrong(remedy.Wrap(errors.New(problem), "%s", try)) }
	switch {
	case team == "": // an unset variable in a script must not make a grant for the whole fleet
		return nil, wrong("--team is empty", "name a team of fleet.yaml")
	case c.IsSet("sites"):
		return nil, wrong("--sites does not go with --team", "leave it out: fleet.yaml sets the team's sites")
	case c.IsSet("sessions"):
		return nil, wrong("--sessions does not go with --team", "leave it out: shells and tunnels reach whole nodes, and need a grant without --team")
	case role != "viewer" && role != "operator":
		return nil, wrong(fmt.Sprintf("a team has no role %q", role), "use --role viewer or --role operator")
	}
	// The name has no role, so that a new role replaces the old one. The hash tells a.b@x from a.b-x.
	sum := sha256.Sum256([]byte(name))
	return &api.TeamGrant{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "TeamGrant"},
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("%s-%x", grantName(kind, name, team), sum[:3])},
		Spec:       api.TeamGrantSpec{Subjects: []api.Subject{{Kind: kind, Name: name}}, Team: team, Role: role},
	}, nil
}

func checkTeam(ctx context.Context, h *hubclient.Client, team string) error {
	teams, err := h.Teams(ctx)
	if err != nil {
		return err
	}
	var names []string
	for _, t := range teams {
		names = append(names, t.Name)
	}
	switch unknown := fmt.Errorf("there is no team %q", team); {
	case slices.Contains(names, team):
		return nil
	case len(names) == 0:
		return remedy.Wrap(unknown, "declare it under teams in fleet.yaml, and push")
	default:
		return remedy.Wrap(unknown, "choose from %s, or declare it under teams in fleet.yaml and push", strings.Join(names, ", "))
	}
}

func teamFilterFlag() cli.Flag {
	return &cli.StringFlag{Name: "team", Usage: "list only those of this team"}
}

// printByTeam is printList with the filter --team, and with a second column TEAM in a fleet that has teams.
func printByTeam[T any](c *cli.Context, s Streams, h *hubclient.Client, header string, items []T, meta func(T) metav1.ObjectMeta, row func(T) []any) error {
	teamOf := func(item T) string { return meta(item).Labels[api.LabelTeam] }
	if team := c.String("team"); c.IsSet("team") {
		if err := checkTeam(c.Context, h, team); err != nil {
			return err
		}
		items = slices.DeleteFunc(items, func(item T) bool { return teamOf(item) != team })
	}
	if !slices.ContainsFunc(items, func(item T) bool { return teamOf(item) != "" }) {
		return printList(c, s, header, items, row)
	}
	return printList(c, s, strings.Replace(header, "\t", "\tTEAM\t", 1), items, func(item T) []any {
		return slices.Insert(row(item), 1, any(cmp.Or(teamOf(item), "-")))
	})
}
