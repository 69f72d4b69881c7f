package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/cmdline"
	"github.com/atollhq/atoll/internal/remedy"
)

// grantFlags choose a role and the sites at which it applies.
func grantFlags(more ...cli.Flag) []cli.Flag {
	return append(more,
		roleFlag("role to grant"),
		cmdline.Selector("the sites of the grant (all if omitted)"),
		sessionsFlag(),
		&cli.StringFlag{Name: "team", Usage: "grant viewer or operator for this team's repository, apps and namespaces, instead of for sites"},
	)
}

// granter gives the role that the flags ask for.
type granter struct {
	asked roleRow
	give  func(*hubclient.Client, rights) (made string, err error)
}

// granterOf checks the flags. It returns nil without a role.
func granterOf(c *cli.Context, s Streams, to api.Subject) (*granter, error) {
	if isHubRole(c.String("role")) {
		b, err := hubBindingOf(c, to)
		return &granter{roleRow{Subject: to, Role: b.Role, Hub: true}, func(h *hubclient.Client, r rights) (string, error) {
			if err := h.BindRole(c.Context, b); err != nil {
				return "", fmt.Errorf("grant the role %s: %w", b.Role, err)
			}
			warnOfLimitedGrants(s.Err, r.grants, to)
			return fmt.Sprintf("%s has the role %s", to.Name, b.Role), nil
		}}, err
	}
	if c.IsSet("team") {
		g, err := teamGrantOf(c, to.Kind, to.Name)
		if err != nil {
			return nil, err
		}
		return &granter{roleRow{Subject: to, Role: g.Spec.Role, Team: g.Spec.Team}, func(h *hubclient.Client, _ rights) (string, error) {
			made := fmt.Sprintf("grant %s made; RBAC roles no longer apply to this %s, only grants do", g.Name, strings.ToLower(to.Kind))
			return made, hubclient.ApplyGrant(c.Context, h, g.Name, g)
		}}, nil
	}
	g, err := grantOf(c, to.Kind, to.Name)
	if g == nil || err != nil {
		return nil, err
	}
	return &granter{rowOf(*g).of(to), func(h *hubclient.Client, r rights) (string, error) {
		g.Name = r.nameFor(g.Name, to)
		newSelectorCheck(c.Context, h, s.Err).warn("grant "+g.Name, g.Spec.Selector)
		made := "grant " + g.Name + " made"
		if limited := r.limitedBy(rowOf(*g).of(to)); len(limited) > 0 {
			made += fmt.Sprintf("; it limits %s, which ends when the last grant is revoked", strings.Join(limited, " and "))
		}
		return made, hubclient.ApplyGrant(c.Context, h, g.Name, g)
	}}, nil
}

// run gives the role, unless check refuses it.
func (g *granter) run(ctx context.Context, h *hubclient.Client, check func(rights, roleRow) error) (made string, err error) {
	if g.asked.Team != "" {
		if err := checkTeam(ctx, h, g.asked.Team); err != nil { // most likely a typing error
			return "", err
		}
	}
	r, err := readRights(ctx, h)
	if err == nil {
		err = check(r, g.asked)
	}
	if err != nil {
		return "", err
	}
	return g.give(h, r)
}

// grantOf builds a grant from the flags, or returns nil when no role is given.
func grantOf(c *cli.Context, kind, name string) (*api.Grant, error) {
	role, sites := c.String("role"), strings.TrimSpace(c.String("sites"))
	if c.IsSet("sites") && sites == "" { // as by a variable of a script that is not set
		return nil, argument.Wrong(remedy.Wrap(errors.New("--sites is empty"), "name labels, such as region=south, or leave it out for all sites"))
	}
	if role == "" && sites == "" && !c.IsSet("sessions") {
		return nil, nil
	}
	if _, ok := access.ParseRole(role); !ok {
		return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("there is no role %q", role), "use --role viewer, operator or admin"))
	}
	g := &api.Grant{
		TypeMeta:   metav1.TypeMeta{APIVersion: api.GroupVersion.String(), Kind: "Grant"},
		ObjectMeta: metav1.ObjectMeta{Name: grantName(kind, name, role)},
		Spec:       api.GrantSpec{Subjects: []api.Subject{{Kind: kind, Name: name}}, Role: role},
	}
	if sites != "" {
		selector, err := api.ParseSelector(sites)
		if err != nil {
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("%q selects no sites: %w", sites, err), "write it as kubectl does: region=south,type!=kiosk"))
		}
		g.Spec.Selector = selector
	}
	return g, addSessions(c, g)
}

var notInNames = regexp.MustCompile(`[^a-z0-9.-]+`)

func grantName(kind, name, role string) string {
	text := strings.ToLower(kind) + "-" + notInNames.ReplaceAllString(strings.ToLower(name), "-")
	return strings.Trim(text[:min(len(text), 200)], "-.") + "-" + role
}

// subjectOf returns the group of --of-group, or else the user that the argument names.
func subjectOf(c *cli.Context, s Streams) (api.Subject, error) {
	group := c.String("of-group")
	if group == "" {
		name, err := oneArgument(c, "user")
		return api.Subject{Kind: "User", Name: name}, err
	}
	if c.Args().Present() {
		fmt.Fprintln(s.Err, "Warning: unused argument: with --of-group, the command applies to the group and to no user")
	}
	return api.Subject{Kind: "Group", Name: group}, nil
}

func userGrant(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "grant",
		Usage:     "grant a user or group a role at the hub, at some sites, or in a team",
		ArgsUsage: "NAME",
		Description: rolesHelp + "You can grant only a hub role that you hold.\n" +
			"A user who has any role for sites can act only at those sites, whatever hub roles allow.\n" +
			"A user who has only grants with --team gets those teams' own apps and nothing else.\n\n" +
			"Examples:\n\n   atoll fleet user grant bob --role atoll-fleet-editor\n   atoll fleet user grant ann --role viewer --sites region=south\n   atoll fleet user grant --of-group support --role operator --sites 'region in (south,east)'\n" +
			"   atoll fleet user grant --of-group acme --team loyalty --role operator",
		Flags: hubFlags(grantFlags(
			&cli.StringFlag{Name: "of-group", Usage: "grant the role to this group instead of a user"},
			&cli.BoolFlag{Name: "all-sites", Usage: "grant the role at all sites, although the user or group has a narrower grant"},
		)...),
		Action: func(c *cli.Context) error {
			subject, err := subjectOf(c, s)
			if err != nil {
				return err
			}
			if c.Bool("all-sites") && (c.IsSet("sites") || c.IsSet("team")) {
				return argument.Wrong(remedy.Wrap(errors.New("--all-sites does not go with --sites or --team"), "leave one out"))
			}
			grant, err := granterOf(c, s, subject)
			if err != nil {
				return err
			}
			if grant == nil {
				return argument.Wrong(remedy.Wrap(errors.New("no role is named"), "atoll fleet user grant NAME --role viewer --sites region=south"))
			}
			h, err := connectHub(c)
			if err != nil {
				return err
			}
			made, err := grant.run(c.Context, h, func(r rights, asked roleRow) error { return r.checkGrant(asked, c.Bool("all-sites")) })
			if err == nil {
				fmt.Fprintln(s.Err, made)
			}
			return err
		},
	}
}
