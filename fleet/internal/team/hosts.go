package team

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

const (
	// OwnHosts, among a team's hosts, allows only the names of the team's namespaces in each site's zone. The ingress
	// would otherwise serve a team's pods with a valid certificate for another owner's Service.
	OwnHosts = "*." + appcert.Domain
	// allInternal may have been granted before the sites had zones. Below their domain it allows what OwnHosts does,
	// and the hosts of servedPattern.
	allInternal = "*.internal"

	anyLabels = `[-a-z0-9*.]+\.`
)

// HasOwnHosts reports whether a team may serve the names of its namespaces in each site's zone.
func HasOwnHosts(t *api.Team) bool {
	return slices.Contains(t.Spec.Hosts, OwnHosts) || slices.Contains(t.Spec.Hosts, allInternal)
}

func hostRules(t *api.Team) []rule {
	text := "must name a host of team " + t.Name + has(t.Spec.Hosts)
	try := "use one of those, or ask the platform team for the host"
	switch own := "NAME.NAMESPACE." + appcert.Zone("SITE") + " for the team's namespaces"; {
	case slices.Contains(t.Spec.Hosts, allInternal):
		try += " by name; " + appcert.Domain + " has other owners' certificates, so there " + allInternal + " allows only " + own +
			", and hosts of another form that the object already serves"
	case slices.Contains(t.Spec.Hosts, OwnHosts):
		try += "; " + OwnHosts + " allows " + own
	}
	return append(hostNameRules(t, text, try),
		rule{kinds: "Ingress", path: "spec.defaultBackend", text: "would answer for every host", try: "use a rule with the path /"},
		rule{kinds: "Ingress", path: "metadata.annotations", keys: `(?i).*/auth-url`,
			allow: `|https?://([$](host|http_host|best_http_host)|[-a-z0-9]+\.(` + oneOf(t.Spec.Namespaces) +
				`)\.svc(\.cluster\.local)?(:\d+)?)([/?].*)?`,
			text: "must name a Service of team " + t.Name, try: "write http://SERVICE.NAMESPACE.svc/PATH or https://$host/PATH"},
		rule{kinds: "Ingress", path: "metadata.annotations", keys: `(?i).*/.*(snippet|mirror-).*`,
			text: "would configure an ingress controller beyond the team's hosts", try: "remove it"})
}

// hostNameRules cover the fields that name hosts.
func hostNameRules(t *api.Team, text, try string) []rule {
	list := func(host string) string { return `(?i:[,\s]*((` + host + `)([,\s]+|$))*)` }
	host, served, servedList := hostPattern(t), servedPattern(t), ""
	if served != "" {
		servedList = list(host + "|" + served)
	}
	return []rule{
		{kinds: "Ingress", path: "spec.rules.*.host", allow: host, served: served, required: true, text: text, try: try},
		{kinds: "Ingress", path: "spec.tls.*.hosts.*", allow: host, served: served, text: text, try: try},
		{kinds: routeKinds, path: "spec.hostnames.*", allow: host, served: served, required: true, text: text, try: try},
		{kinds: "Ingress", path: "metadata.annotations", keys: `(?i).*/server-alias`, allow: list(host), served: servedList, text: text, try: try},
	}
}

// hostPattern matches the names that a team's hosts allow.
func hostPattern(t *api.Team) string {
	// RE2 has no negation, so this spells out every label but "atoll".
	const otherLabel = `([-a-z0-9*]{1,4}|[-a-z0-9]{6,}|` +
		`([-0-9b-z]|a[-0-9a-su-z]|at[-0-9a-np-z]|ato[-0-9a-km-z]|atol[-0-9a-km-z])[-a-z0-9]*)`
	own := anyLabels + `(` + oneOf(t.Spec.Namespaces) + `)\.[-a-z0-9]+\.` + regexp.QuoteMeta(appcert.Domain)
	var patterns []string
	for _, host := range t.Spec.Hosts {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(host), `\*\.`, anyLabels)
		switch host {
		case OwnHosts:
			pattern = own
		case allInternal:
			pattern = `(` + anyLabels + `)?` + otherLabel + `\.internal|` + own
		}
		patterns = append(patterns, pattern)
	}
	return cmp.Or(strings.Join(patterns, "|"), oneOf(nil))
}

// servedPattern matches the hosts below the sites' domain that a team may go on serving, or is "". A new one could be
// the platform's Ingress host. A host with three labels before the domain is never kept, because it has the form of a
// Service's certificate.
func servedPattern(t *api.Team) string {
	if !slices.Contains(t.Spec.Hosts, allInternal) {
		return ""
	}
	const label = `([-a-z0-9*]+\.)`
	return `(` + label + `{0,2}|` + label + `{4,})` + regexp.QuoteMeta(appcert.Domain)
}
