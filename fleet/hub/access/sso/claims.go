package sso

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	maxNameBytes = 253 - len(Prefix) // what a Grant can name
	maxGroups    = 1000
)

// claims are a user's claims by name. Which of them matter is configured.
type claims map[string]json.RawMessage

func (c claims) has(name string) bool { return len(c[name]) > 0 && string(c[name]) != "null" }

// text returns a claim that is a string, or "".
func (c claims) text(name string) string {
	var s string
	_ = json.Unmarshal(c[name], &s)
	return s
}

func (c claims) complete(s Settings) bool {
	return c.has(s.UsernameClaim) && (s.GroupsClaim == "" || c.has(s.GroupsClaim))
}

func (c claims) fillFrom(more claims) {
	for name, value := range more {
		if !c.has(name) {
			c[name] = value
		}
	}
}

func (c claims) names() string { return excerpt(strings.Join(slices.Sorted(maps.Keys(c)), ", ")) }

// identity maps claims to a user. A missing groups claim means no groups: many providers omit an empty list.
func (c claims) identity(s Settings) (Identity, error) {
	name := c.text(s.UsernameClaim)
	if name == "" {
		return Identity{}, remedy.Wrap(fmt.Errorf("the identity provider sent no claim %q with a user name; it sent: %s", s.UsernameClaim, c.names()),
			"have the provider send that claim, or choose another with --sso-username-claim")
	}
	if !validName(name) {
		return Identity{}, remedy.Wrap(fmt.Errorf("the user name %q is longer than %d bytes or has control characters", excerpt(name), maxNameBytes),
			"choose another claim with --sso-username-claim")
	}
	// Otherwise anybody who can edit their address could take over another user's grants.
	if s.UsernameClaim == "email" && (string(c["email_verified"]) == "false" || c.text("email_verified") == "false") {
		return Identity{}, remedy.Wrap(fmt.Errorf("the identity provider has not verified the address %s", name),
			"verify the address at the provider, or choose another claim with --sso-username-claim")
	}
	groups, err := c.groups(s.GroupsClaim)
	return Identity{User: Prefix + name, Groups: groups}, err
}

func (c claims) groups(claim string) ([]string, error) {
	if claim == "" || !c.has(claim) {
		return nil, nil
	}
	groups := []string{""}
	if json.Unmarshal(c[claim], &groups[0]) != nil && json.Unmarshal(c[claim], &groups) != nil {
		return nil, remedy.Wrap(fmt.Errorf("the claim %q is neither a string nor a list of strings", claim), "choose another claim with --sso-groups-claim")
	}
	groups = slices.DeleteFunc(groups, func(g string) bool { return g == "" })
	const fewer = "have the provider send only the groups that the hub needs"
	if len(groups) > maxGroups {
		return nil, remedy.Wrap(fmt.Errorf("the claim %q has %d groups; the limit is %d", claim, len(groups), maxGroups), fewer)
	}
	for i, group := range groups {
		if !validName(group) {
			return nil, remedy.Wrap(fmt.Errorf("the group %q is longer than %d bytes or has control characters", excerpt(group), maxNameBytes), fewer)
		}
		groups[i] = Prefix + group
	}
	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// validName also refuses trailing white space: replicas pass names in headers, which would trim it.
func validName(name string) bool {
	return len(name) <= maxNameBytes && !strings.ContainsFunc(name, unicode.IsControl) && !strings.HasSuffix(name, " ")
}

// explainNoAccess says why no grant matches a user. The usual cause is that the groups did not arrive.
func (c claims) explainNoAccess(s Settings, who Identity) error {
	refused := "you are signed in at the provider as " + who.User + ", but no grant gives you access"
	var elsewhere claims
	_ = json.Unmarshal(c["_claim_names"], &elsewhere) // OpenID Connect Core, 5.6.2
	switch {
	case s.GroupsClaim != "" && elsewhere.has(s.GroupsClaim):
		return remedy.Wrap(errors.New(refused+": the provider sent a link in place of your groups, as it does when there are too many"),
			"have the provider send only the groups that are assigned to the hub")
	case s.GroupsClaim != "" && !c.has(s.GroupsClaim):
		return remedy.Wrap(fmt.Errorf("%s: the provider sent no claim %q; it sent: %s", refused, s.GroupsClaim, c.names()),
			"join a group at the provider; if you are in one, have the provider send that claim, or set --sso-groups-claim and --sso-scope")
	case len(who.Groups) == 0:
		return remedy.Wrap(errors.New(refused+": you are in no group"),
			"join a group at the provider, or let an administrator run: atoll fleet user grant %q --role viewer", who.User)
	}
	return remedy.Wrap(fmt.Errorf("%s: your groups are %s", refused, excerpt(strings.Join(who.Groups, ", "))),
		"let an administrator grant a role to one of them: atoll fleet user grant --of-group GROUP --role viewer --sites SELECTOR")
}
