package cli

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/hub/access"
	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

// rights are all roles and tokens at a hub. Roles belong to names, and a grant both gives and limits, so a change can
// give more than it says. The methods here decide which changes would.
type rights struct {
	roles  []roleRow
	grants []grantRow
	tokens []sites.UserToken // that have not expired, with the logins of single sign-on
}

func readRoles(ctx context.Context, h *hubclient.Client) (rights, error) {
	r := rights{roles: []roleRow{}}
	bindings, err := h.RoleBindings(ctx)
	if err != nil {
		return r, err
	}
	for _, b := range bindings {
		r.roles = append(r.roles, roleRow{Subject: b.Subject, Role: b.Role, Hub: true})
	}
	r.grants, err = grantRows(ctx, h)
	for _, g := range r.grants {
		for _, subject := range g.Subjects {
			r.roles = append(r.roles, g.of(subject))
		}
	}
	return r, err
}

func readRights(ctx context.Context, h *hubclient.Client) (rights, error) {
	r, err := readRoles(ctx, h)
	if err != nil {
		return r, err
	}
	r.tokens, err = h.UserTokens(ctx)
	r.tokens = slices.DeleteFunc(r.tokens, func(t sites.UserToken) bool { return !t.Expires.IsZero() && t.Expires.Before(time.Now()) })
	return r, err
}

// holder is everything under which somebody gets roles: a name, and groups.
type holder []api.Subject

// holders returns those whom a subject's roles reach: one for each token, and the subject by itself.
func (r rights) holders(subject api.Subject) []holder {
	var all []holder
	for _, t := range r.tokens {
		h := holder{{Kind: "User", Name: t.User}}
		groups := append(slices.Clone(t.Groups), user.AllAuthenticated)
		if !strings.HasPrefix(t.User, "sso:") {
			groups = append(groups, access.UsersGroup)
		}
		for _, group := range groups {
			h = append(h, api.Subject{Kind: "Group", Name: group})
		}
		if slices.Contains(h, subject) && !slices.Contains(t.Groups, user.SystemPrivilegedGroup) { // which no grant limits
			all = append(all, h)
		}
	}
	return append(all, holder{subject})
}

func (r rights) rolesOf(h holder) []roleRow {
	return slices.DeleteFunc(slices.Clone(r.roles), func(role roleRow) bool { return !slices.Contains(h, role.Subject) })
}

func (r rights) hasToken(name string) bool {
	return slices.ContainsFunc(r.tokens, func(t sites.UserToken) bool { return t.User == name })
}

// checkCreate keeps a new token from getting a namesake's roles, and a namesake's tokens from getting the new role.
func (r rights) checkCreate(asked roleRow) error {
	name, held := asked.Subject.Name, r.rolesOf(holder{asked.Subject})
	others := slices.DeleteFunc(slices.Clone(held), func(role roleRow) bool { return role.String() == asked.String() })
	switch {
	case len(others) > 0:
		return remedy.Wrap(fmt.Errorf("the name %s already has %s, and so would its new token", name, listRoles(others)),
			"choose another name; for a further token of the same user, leave out --role")
	case len(held) == 0 && r.hasToken(name):
		return remedy.Wrap(fmt.Errorf("the name %s already has a token, which would get the role too", name),
			"choose another name; for the same user, use `atoll fleet user grant`")
	}
	return nil
}

// checkGrant refuses a role that would wait for whoever takes a mistyped name, and all sites for a subject who is limited,
// unless they were asked for.
func (r rights) checkGrant(asked roleRow, allSites bool) error {
	to := asked.Subject
	local := to.Kind == "User" && !strings.Contains(to.Name, ":") // unlike sso:ann and system:admin
	if local && !r.hasToken(to.Name) && len(r.rolesOf(holder{to})) == 0 {
		return remedy.Wrap(fmt.Errorf("there is no user %q", to.Name),
			"check the name in `atoll fleet user list`, or add the user with `atoll fleet user create`")
	}
	if slices.Contains(r.limitedBy(asked), adminRole) {
		return remedy.Wrap(fmt.Errorf("%s has the role %s, and a grant would limit it to %s", to.Name, adminRole, asked.scope()),
			"grant it to another user; to demote this one, first run `atoll fleet user revoke --role %s`", adminRole)
	}
	if asked.Sites != "all" || allSites {
		return nil
	}
	for _, h := range r.holders(to) {
		for _, role := range r.rolesOf(h) {
			if !role.Hub && role.Sites != "all" && (to.Kind == "User" || role.Subject == to) {
				return remedy.Wrap(fmt.Errorf("%s has %s, and this grant would be for all sites", to.Name, role),
					"name the sites with --sites, or add --all-sites")
			}
		}
	}
	return nil
}

// adminRole is never limited by accident, because its holder could not undo that.
const adminRole = "atoll-fleet-admin"

// limitedBy returns the subject's hub roles that apply in full now, and would not with this grant.
func (r rights) limitedBy(asked roleRow) (limited []string) {
	held := r.rolesOf(holder{asked.Subject})
	if asked.Hub || slices.ContainsFunc(held, func(role roleRow) bool { return !role.Hub }) {
		return nil
	}
	for _, role := range held {
		if !asked.leavesWhole(role.Role) {
			limited = append(limited, role.Role)
		}
	}
	return limited
}

// freedBy returns the hub roles that only the revoked grants of a subject limit. They must go too, or they would apply at
// all sites. It fails if they are not the subject's to lose.
func (r rights) freedBy(subject api.Subject, revoked func(roleRow) bool) (freed []string, err error) {
	for _, h := range r.holders(subject) {
		roles := r.rolesOf(h)
		if slices.ContainsFunc(roles, func(role roleRow) bool { return !role.Hub && !revoked(role) }) {
			continue // still limited
		}
		for _, role := range roles {
			switch {
			case !role.Hub, slices.Contains(freed, role.Role) && role.Subject == subject:
			case slices.ContainsFunc(roles, func(grant roleRow) bool { return grant.leavesWhole(role.Role) }):
			case role.Subject == subject && isHubRole(role.Role):
				freed = append(freed, role.Role)
			default:
				return nil, remedy.Wrap(fmt.Errorf("nothing was revoked: without the grant, %s would have the role %s of %s at all sites", h[0].Name, role.Role, subjectText(role.Subject)),
					"first revoke that role, delete the user's tokens, or give the user another grant; `atoll fleet user roles` lists the roles")
			}
		}
	}
	return freed, nil
}

// leavesWhole reports whether a grant lets its subject do all that a hub role allows.
func (r roleRow) leavesWhole(hubRole string) bool {
	return r.Sites == "all" && (r.Role == access.Admin.String() || hubRole == "atoll-fleet-viewer")
}

// nameFor returns the name under which a subject's grant replaces no other subject's, as that of Ann would that of ann.
func (r rights) nameFor(usual string, to api.Subject) string {
	sum := sha256.Sum256([]byte(to.Name))
	own := fmt.Sprintf("%s-%x", usual, sum[:3])
	if slices.ContainsFunc(r.grants, func(g grantRow) bool {
		return g.Name == own || (g.Name == usual && !slices.Equal(g.Subjects, []api.Subject{to}))
	}) {
		return own
	}
	return usual
}

func listRoles(roles []roleRow) string {
	var texts []string
	for _, role := range roles {
		texts = append(texts, role.String())
	}
	return prose.List(texts)
}
