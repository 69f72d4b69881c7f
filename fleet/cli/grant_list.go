package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

// grantRow is a Grant or a TeamGrant.
type grantRow struct {
	Name     string        `json:"name"`
	Subjects []api.Subject `json:"subjects"`
	Role     string        `json:"role"`
	Team     string        `json:"team,omitempty"`
	Sites    string        `json:"sites,omitempty"` // a selector, or all; empty for a team
	Sessions []string      `json:"sessions,omitempty"`

	version string
}

func rowOf(g api.Grant) grantRow {
	row := grantRow{Name: g.Name, Subjects: g.Spec.Subjects, Role: g.Spec.Role, Sites: "all", Sessions: g.Spec.Sessions, version: g.ResourceVersion}
	if s := g.Spec.Selector; s != nil && len(s.MatchLabels)+len(s.MatchExpressions) > 0 {
		row.Sites = metav1.FormatLabelSelector(s)
	}
	return row
}

// of returns the role that the grant gives one of its subjects.
func (g grantRow) of(subject api.Subject) roleRow {
	return roleRow{Subject: subject, Role: g.Role, Sites: g.Sites, Team: g.Team, Sessions: g.Sessions}
}

func grantRows(ctx context.Context, h *hubclient.Client) ([]grantRow, error) {
	grants, teamGrants, err := h.Grants(ctx)
	rows := []grantRow{}
	for _, g := range grants {
		rows = append(rows, rowOf(g))
	}
	for _, g := range teamGrants {
		rows = append(rows, grantRow{Name: g.Name, Subjects: g.Spec.Subjects, Role: g.Spec.Role, Team: g.Spec.Team, version: g.ResourceVersion})
	}
	return rows, err
}

func userGrants(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "grants",
		Usage:       "list the Grant and TeamGrant objects behind the roles for sites and teams",
		Description: "Example:\n\n   atoll fleet user grants --team loyalty",
		Flags:       hubFlags(teamFilterFlag(), outputFlag(listFormats)),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			rows, err := grantRows(c.Context, h)
			if err != nil {
				return err
			}
			rows = slices.DeleteFunc(rows, func(g grantRow) bool { return c.IsSet("team") && g.Team != c.String("team") })
			return printList(c, s, "GRANT\tSUBJECTS\tROLE\tTEAM\tSITES\tSESSIONS", rows, func(g grantRow) []any {
				var subjects []string
				for _, one := range g.Subjects {
					subjects = append(subjects, subjectText(one))
				}
				return []any{g.Name, strings.Join(subjects, ","), g.Role, cmp.Or(g.Team, "-"), cmp.Or(g.Sites, "-"), strings.Join(g.Sessions, ",")}
			})
		}),
	}
}

func userRevoke(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "revoke",
		Usage:     "take from a user or group one role, or all roles for sites and teams",
		ArgsUsage: "NAME",
		Description: "Open watches and sessions end within seconds. Tokens stay valid.\n" +
			"The last grant takes with it the hub roles that it has limited, which would otherwise apply at all sites.\n" +
			"Any other hub role is revoked only if --role names it.\n\n" +
			"Examples:\n\n   atoll fleet user revoke --of-group acme --team loyalty\n   atoll fleet user revoke ann\n   atoll fleet user revoke bob --role atoll-fleet-editor",
		Flags: hubFlags(
			&cli.StringFlag{Name: "of-group", Usage: "revoke the grants of this group instead of a user"},
			&cli.StringFlag{Name: "team", Usage: "revoke only the grants for this team"},
			roleFlag("revoke only this role"),
		),
		Action: func(c *cli.Context) error {
			subject, err := subjectOf(c, s)
			if err != nil {
				return err
			}
			role := c.String("role")
			if isHubRole(role) {
				return revokeHubRole(c, s, subject)
			}
			if role == "" && c.IsSet("role") { // an unset variable in a script must not revoke every grant
				return argument.Wrong(remedy.Wrap(errors.New("--role is empty"), "name a role, or leave the flag out"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			err = revokeGrants(c, s, h, subject)
			if kept := keptHubRoles(c.Context, h, subject); len(kept) > 0 {
				fmt.Fprintf(s.Err, "Note: %s keeps %s; revoke a hub role with --role.\n", subject.Name, strings.Join(kept, ", "))
			}
			return err
		},
	}
}

func revokeGrants(c *cli.Context, s Streams, h *hubclient.Client, subject api.Subject) error {
	all, err := readRights(c.Context, h)
	if err != nil {
		return err
	}
	revoked := func(r roleRow) bool {
		otherTeam := c.IsSet("team") && (r.Team == "" || r.Team != c.String("team"))
		otherRole := c.IsSet("role") && r.Role != c.String("role")
		return r.Subject == subject && !otherTeam && !otherRole
	}
	rows := slices.DeleteFunc(all.grants, func(g grantRow) bool { return !slices.Contains(g.Subjects, subject) || !revoked(g.of(subject)) })
	if len(rows) == 0 {
		return remedy.Wrap(fmt.Errorf("%s %q has no such grant", strings.ToLower(subject.Kind), subject.Name),
			"see `atoll fleet user roles`; a user may also have a group's grant")
	}
	freed, err := all.freedBy(subject, revoked)
	if err != nil {
		return err
	}
	for _, role := range freed { // first, so that a failure leaves the limits in place
		if err := h.RevokeRole(c.Context, hubapi.RoleBinding{Subject: subject, Role: role}); err != nil {
			return fmt.Errorf("revoke the role %s, which only the grant limits: %w", role, err)
		}
		fmt.Fprintf(s.Err, "role %s revoked too: without a grant, it would apply at all sites\n", role)
	}
	for _, g := range rows {
		others := slices.DeleteFunc(g.Subjects, func(one api.Subject) bool { return one == subject })
		if err := h.SetSubjects(c.Context, g.Team != "", g.Name, g.version, others); err != nil {
			return fmt.Errorf("revoke grant %s: %w", g.Name, err)
		}
		fmt.Fprintf(s.Err, "grant %s revoked\n", g.Name)
	}
	return nil
}
