package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

const rolesHelp = "Roles for the whole hub:\n\n" +
	"- atoll-fleet-admin: everything, including users and alert receivers\n" +
	"- atoll-fleet-editor: push, enrol sites, control rollouts\n" +
	"- atoll-fleet-viewer: read, clone, pull images\n" +
	"- atoll-fleet-reviewer: ask for plans with diffs\n" +
	"- atoll-fleet-planner: ask for plans\n" +
	"- system:monitoring: scrape the hub's own metrics\n\n" +
	"Roles for the sites of --sites, or for all: viewer, operator and admin. With --team: viewer and operator.\n\n"

func isHubRole(role string) bool { return slices.Contains(hubapi.HubRoles, role) }

func roleFlag(purpose string) cli.Flag {
	return &cli.GenericFlag{Name: "role", Usage: purpose + ": " + roleChoices(), Value: new(roleValue)}
}

func roleChoices() string { return strings.Join(hubapi.HubRoles, ", ") + ", viewer, operator or admin" }

// roleValue refuses an unknown role while the command line is parsed. What an empty role means depends on the other flags.
type roleValue string

func (v *roleValue) String() string { return string(*v) }

// Set implements flag.Value.
func (v *roleValue) Set(role string) error {
	_, forSites := access.ParseRole(role)
	if !forSites && !isHubRole(role) && role != "" {
		return fmt.Errorf("there is no such role; choose %s", roleChoices())
	}
	*v = roleValue(role)
	return nil
}

// hubBindingOf builds the binding of a hub role from the flags.
func hubBindingOf(c *cli.Context, to api.Subject) (hubapi.RoleBinding, error) {
	b := hubapi.RoleBinding{Subject: to, Role: c.String("role")}
	for _, flag := range []string{"sites", "team", "sessions"} {
		if c.IsSet(flag) {
			return b, argument.Wrong(remedy.Wrap(fmt.Errorf("--%s does not go with %s, which is a role for the whole hub", flag, b.Role),
				"leave out --%s, or use --role viewer, operator or admin", flag))
		}
	}
	if err := b.Check(); err != nil {
		return b, argument.Wrong(err)
	}
	return b, nil
}

func revokeHubRole(c *cli.Context, s Streams, subject api.Subject) error {
	b, err := hubBindingOf(c, subject)
	if err != nil {
		return err
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	if err := h.RevokeRole(c.Context, b); err != nil {
		return fmt.Errorf("revoke the role %s: %w", b.Role, err)
	}
	fmt.Fprintf(s.Err, "%s no longer has the role %s\n", subject.Name, b.Role)
	return nil
}

// warnOfLimitedGrants tells how a new hub role combines with the subject's grants.
func warnOfLimitedGrants(w io.Writer, grants []grantRow, subject api.Subject) {
	rows := slices.DeleteFunc(slices.Clone(grants), func(g grantRow) bool { return !slices.Contains(g.Subjects, subject) })
	switch {
	case len(rows) == 0:
	case !slices.ContainsFunc(rows, func(g grantRow) bool { return g.Team == "" }):
		fmt.Fprintf(w, "Warning: %s has only roles in teams, so the hub ignores this role.\n", subject.Name)
	case !slices.ContainsFunc(rows, func(g grantRow) bool { return g.Sites == "all" }):
		fmt.Fprintf(w, "Warning: %s stays limited to some sites, but a hub role can open the repository and the registry, which describe all sites.\n", subject.Name)
	}
}

// keptHubRoles returns a subject's hub roles for a hint, and none if the hub does not list them.
func keptHubRoles(ctx context.Context, h *hubclient.Client, subject api.Subject) (roles []string) {
	bindings, err := h.RoleBindings(ctx)
	if err != nil {
		return nil
	}
	for _, b := range bindings {
		if b.Subject == subject {
			roles = append(roles, b.Role)
		}
	}
	return roles
}

// roleRow is one role of one subject, from a binding or from a grant.
type roleRow struct {
	Subject  api.Subject `json:"subject"`
	Role     string      `json:"role"`
	Hub      bool        `json:"hub,omitempty"`
	Sites    string      `json:"sites,omitempty"` // a selector, or all
	Team     string      `json:"team,omitempty"`
	Sessions []string    `json:"sessions,omitempty"`
}

func (r roleRow) scope() string {
	switch {
	case r.Hub:
		return "hub"
	case r.Team != "":
		return "team " + r.Team
	case r.Sites == "all":
		return "all sites"
	}
	return "sites " + r.Sites
}

// String is the same for roles that allow the same.
func (r roleRow) String() string {
	text := fmt.Sprintf("the role %s (%s)", r.Role, r.scope())
	if len(r.Sessions) > 0 {
		text += " with " + strings.Join(slices.Sorted(slices.Values(r.Sessions)), ",")
	}
	return text
}

func userRoles(s Streams) *cli.Command {
	return &cli.Command{
		Name:        "roles",
		Usage:       "list the roles of all users and groups: at the hub, at sites and in teams",
		Description: "The list includes ClusterRoleBindings that were made with kubectl.\n\nExample:\n\n   atoll fleet user roles",
		Flags:       hubFlags(outputFlag(allFormats)),
		Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
			all, err := readRoles(c.Context, h)
			if err != nil {
				return err
			}
			rows := all.roles
			slices.SortStableFunc(rows, func(a, b roleRow) int { return cmp.Compare(subjectText(a.Subject), subjectText(b.Subject)) })
			return printList(c, s, "SUBJECT\tROLE\tSCOPE\tSESSIONS", rows, func(r roleRow) []any {
				return []any{subjectText(r.Subject), r.Role, r.scope(), strings.Join(r.Sessions, ",")}
			})
		}),
	}
}

func subjectText(s api.Subject) string { return strings.ToLower(s.Kind) + ":" + s.Name }
