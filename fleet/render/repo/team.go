package repo

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/team"
	"github.com/atollhq/atoll/internal/contract/lan"
	"github.com/atollhq/atoll/internal/quantity"
)

// Limits of teams.
const (
	MaxTeams     = 50
	MaxTeamApps  = 20
	MaxTeamFiles = 5_000 // files and directories of a team's repository, hidden ones included
	maxTeamName  = 40
	maxTeamItems = 64 // of each list in a team's entry
)

// Team is an entry of teams in fleet.yaml.
type Team struct {
	api.Team // its name and spec
	Sites    labels.Selector
	Line     int
	// StatesLAN tells an empty lan from none.
	StatesLAN bool

	own     *Fleet // the team's repository; nil until the team has pushed
	waiting []*App // apps of own that are not released while the platform has a copy
}

// Team returns a team by name, or nil.
func (f *Fleet) Team(name string) *Team {
	if i := slices.IndexFunc(f.Teams, func(t *Team) bool { return t.Name == name }); i >= 0 {
		return f.Teams[i]
	}
	return nil
}

// TeamName names the team that owns the app. It is "" for the platform.
func (a *App) TeamName() string {
	if a.Team == nil {
		return ""
	}
	return a.Team.Name
}

// reads reports whether the app may learn a variable of sites and groups.
func (a *App) reads(variable string) bool {
	return a.Team == nil || slices.Contains(a.Team.Spec.Variables, variable)
}

// teamVariables lists the variables that some team may read. The platform gives them values without knowing the apps.
func (f *Fleet) teamVariables() (names []string) {
	for _, t := range f.Teams {
		names = append(names, t.Spec.Variables...)
	}
	return names
}

// teamReader reads the entries of teams, and remembers what the earlier ones have taken.
type teamReader struct {
	*loader
	namespaces, hosts map[string]string // to the team
	ports             map[int32]string
}

func (l *loader) readTeams(v value) {
	entries := v.fields()
	if len(entries) > MaxTeams {
		v.finding(fmt.Sprintf("has %d teams, more than %d", len(entries), MaxTeams), "join teams that trust each other")
		return
	}
	r := teamReader{l, map[string]string{}, map[string]string{}, map[int32]string{}}
	each(entries, r.readTeam)
}

func (r teamReader) readTeam(name string, v value) {
	t := &Team{Sites: labels.Everything(), Line: v.node.Line}
	t.Name = name
	if !wire.ValidName(name) || len(name) > maxTeamName || name == "fleet" {
		v.finding(fmt.Sprintf("%q cannot be the name of a team", name),
			"use at most %d lower case letters, digits and dashes; fleet is the platform's repository", maxTeamName)
		return
	}
	fields := v.fields("namespaces", "sites", "quota", "hosts", "ports", "lan", "variables", "kinds")
	for _, item := range shortList(fields["namespaces"]) {
		r.readNamespace(t, item)
	}
	if len(t.Spec.Namespaces) == 0 {
		v.finding("has no namespaces", "add `namespaces: [%s]`", name)
	}
	if f, ok := fields["sites"]; ok {
		t.Sites = r.readSelector(f)
		t.Spec.Sites = t.Sites.String()
	}
	t.Spec.Quota = readQuota(fields["quota"])
	for _, item := range shortList(fields["hosts"]) {
		r.readHost(t, item)
	}
	for _, item := range shortList(fields["ports"]) {
		port := int32(item.integer(1, 65535))
		if other := r.ports[port]; other != "" && port != 0 {
			item.finding(fmt.Sprintf("port %d is also given to team %s", port, other), "give each port to one team, once")
		}
		r.ports[port], t.Spec.Ports = name, append(t.Spec.Ports, port)
	}
	_, t.StatesLAN = fields["lan"]
	for _, item := range shortList(fields["lan"]) {
		target := item.text()
		if _, err := lan.ParseTarget(target); err != nil {
			item.finding(err.Error(), `write an address, a subnet or any, with an optional port: "192.168.1.50:9100", 10.8.0.0/16 or "any:9100"`)
		}
		t.Spec.LAN = append(t.Spec.LAN, target)
	}
	for _, item := range shortList(fields["variables"]) {
		variable := item.text()
		if !wire.ValidVariable(variable) {
			item.finding(fmt.Sprintf("%q cannot be the name of a variable", variable), "use letters, digits and underscores")
		}
		t.Spec.Variables = append(t.Spec.Variables, variable)
	}
	for _, item := range shortList(fields["kinds"]) {
		readKind(t, item)
	}
	r.fleet.Teams = append(r.fleet.Teams, t)
}

func readKind(t *Team, item value) {
	name := item.text()
	switch _, group, _ := strings.Cut(name, "."); {
	case len(validation.IsDNS1123Subdomain(name)) > 0 || !strings.Contains(group, "."):
		item.finding(fmt.Sprintf("%q is not the name of a CustomResourceDefinition", name),
			"write PLURAL.GROUP as `kubectl get crd` lists it, such as servicemonitors.monitoring.coreos.com")
	case !team.Grantable(group):
		item.finding(name+" belongs to Kubernetes or atoll, and only other custom kinds can be granted",
			"remove it: teams already have those built-in kinds that stay within their bounds")
	case !slices.Contains(t.Spec.Kinds, name):
		t.Spec.Kinds = append(t.Spec.Kinds, name)
	}
}

func shortList(v value) []value {
	items := v.list()
	if len(items) > maxTeamItems {
		v.finding(fmt.Sprintf("has %d items, more than %d", len(items), maxTeamItems), "split the team")
		return items[:maxTeamItems]
	}
	return items
}

func (r teamReader) readNamespace(t *Team, item value) {
	name := item.name()
	switch other := r.namespaces[name]; {
	case name == "":
		item.finding("is empty", "write the name of a namespace")
	case slices.Contains([]string{"default", "atoll", r.defaults.namespace}, name) ||
		strings.HasPrefix(name, "kube-") || strings.HasPrefix(name, "atoll-"):
		item.finding("namespace "+name+" belongs to the platform", "give the team a namespace of its own, such as %s", t.Name)
	case other != "":
		item.finding("namespace "+name+" is also given to team "+other, "give each namespace to one team, once")
	}
	r.namespaces[name], t.Spec.Namespaces = t.Name, append(t.Spec.Namespaces, name)
}

func (r teamReader) readHost(t *Team, item value) {
	host := item.text()
	if len(validation.IsDNS1123Subdomain(strings.TrimPrefix(host, "*."))) > 0 {
		item.finding(fmt.Sprintf("%q is not a host name", host), "write it in lower case, as loyalty.shop.example or *.loyalty.example")
		return
	}
	covers := func(pattern, name string) bool {
		return pattern == name || (strings.HasPrefix(pattern, "*.") && strings.HasSuffix(name, pattern[1:]))
	}
	for _, taken := range slices.Sorted(maps.Keys(r.hosts)) {
		if other := r.hosts[taken]; other != t.Name && (covers(taken, host) || covers(host, taken)) {
			item.finding(fmt.Sprintf("%s overlaps with %s of team %s", host, taken, other), "give each host to one team")
		}
	}
	r.hosts[host], t.Spec.Hosts = t.Name, append(t.Spec.Hosts, host)
}

// quotaNames are the names that a ResourceQuota takes, besides those with a slash and those of huge pages.
var quotaNames = []string{
	"requests.cpu", "requests.memory", "requests.storage", "requests.ephemeral-storage",
	"limits.cpu", "limits.memory", "limits.ephemeral-storage", "cpu", "memory", "ephemeral-storage",
	"pods", "services", "services.loadbalancers", "services.nodeports", "persistentvolumeclaims",
	"configmaps", "secrets", "replicationcontrollers", "resourcequotas",
}

// readQuota leaves out the wrong entries, so that the check of the generated ResourceQuota does not report them again.
func readQuota(v value) (quota map[string]string) {
	each(v.fields(), func(name string, f value) {
		text := f.labelValue() // pods: 10 needs no quotes
		amount, err := quantity.Parse(text)
		inBytes := strings.HasSuffix(name, "memory") || strings.HasSuffix(name, "storage")
		switch {
		case !slices.Contains(quotaNames, name) && !strings.Contains(name, "/") && !strings.Contains(name, "hugepages-"):
			f.finding("a ResourceQuota has no such resource", "%s",
				didYouMean(name, quotaNames, "use a name such as requests.cpu, limits.memory, requests.storage or pods"))
		case errors.Is(err, quantity.ErrHuge):
			f.finding(err.Error(), "write it as in a ResourceQuota: 2, 500m or 2Gi")
		case err != nil || amount.Sign() < 0:
			f.finding(fmt.Sprintf("%q is not an amount", text), "write it as in a ResourceQuota: 2, 500m or 2Gi")
		case inBytes && amount.Sign() > 0 && amount.CmpInt64(1e6) < 0:
			f.finding(fmt.Sprintf("%q is less than a megabyte: a plain number counts bytes, and m thousandths of a byte", text),
				"write a unit, as in 512Mi or 2Gi")
		default:
			if quota == nil {
				quota = map[string]string{}
			}
			quota[name] = text
		}
	})
	return quota
}
