package team

import "regexp"

var (
	policyRefusal = regexp.MustCompile(`\S+ "[^"]*" is forbidden: ValidatingAdmissionPolicy 'atoll-team-([^']+)' with binding '[^']+' denied request: `)
	rbacRefusal   = regexp.MustCompile(`\S+ (?:"[^"]*" )?is forbidden: User "atoll:team:([^"]+)" cannot \w+ resource "([^"]+)" in API group "[^"]*" ` +
		`(in the namespace "[^"]*"|at the cluster scope)`)
	escalation = regexp.MustCompile(`\S+ "[^"]*" is forbidden: user "atoll:team:([^"]+)" \(groups=[^)]*\) is attempting to grant ` +
		`RBAC permissions not currently held:`)
)

// Explain rewrites the API server's refusal of a team, so that the cause and the remedy fit into an app's status. Any
// other text stays as it is.
func Explain(text string) string {
	text = policyRefusal.ReplaceAllString(text, "refused for team $1: ")
	text = escalation.ReplaceAllString(text, "refused for team $1: a Role cannot grant more than the team holds; remove")
	return rbacRefusal.ReplaceAllString(text, "refused for team $1: it may not use $2 $3; keep to the team's namespaces and kinds")
}
