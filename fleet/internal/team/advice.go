package team

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/contract/appcert"
)

// Advise returns what a site accepts of an object, but does not honour against other owners. These are no rules of the
// admission policy, because released apps must go on working.
func Advise(t *api.Team, o *unstructured.Unstructured) []Problem {
	if !Allows(o.GroupVersionKind().GroupKind()) {
		return nil
	}
	return slices.Concat(checkRules(allocationRules(t), o), servedHosts(t, o), hostsWithSite(t, o), WideAntiAffinity(t, o))
}

// allocationRules cover what the API server allocates before admission, so that a policy could not tell a stated value
// from an allocated one.
func allocationRules(t *api.Team) []rule {
	port := "|0|" + oneOf(portsOf(t))
	text := "is not a port of team " + t.Name + has(portsOf(t)) + ", so another owner may take it"
	const address = "is an address that another owner's Service may need, and the first to arrive keeps it"
	return []rule{
		{kinds: "Service", path: "spec.ports.*.nodePort", serviceType: "LoadBalancer", allow: port, text: text,
			try: "remove nodePort, or ask the platform team for the port"},
		{kinds: "Service", path: "spec.healthCheckNodePort", allow: port, text: text,
			try: "remove healthCheckNodePort, or ask the platform team for the port"},
		{kinds: "Service", path: "spec.clusterIP", allow: "|None", text: address, try: "remove it, and use the Service's name"},
		{kinds: "Service", path: "spec.clusterIPs.*", allow: "|None", text: address, try: "remove it, and use the Service's name"},
	}
}

// servedHosts finds the hosts that a site accepts only if the object already serves them there.
func servedHosts(t *api.Team, o *unstructured.Unstructured) []Problem {
	if servedPattern(t) == "" || !MayPublish(t, o) {
		return nil
	}
	rules := hostNameRules(t, "is below "+appcert.Domain+", where "+allInternal+" holds only at the sites at which this object "+
		"already serves the host; any other site refuses it", "ask the platform team to grant the host by name")
	for i := range rules {
		rules[i].served = ""
	}
	return checkRules(rules, o)
}

// hostsWithSite finds the hosts that contain the site's name and are not the team's at every site. Check leaves those to
// the site, and a grant for one site can make such a host right there.
func hostsWithSite(t *api.Team, o *unstructured.Unstructured) []Problem {
	rules := hostNameRules(t, "is not a host of team "+t.Name+" at every site"+has(t.Spec.Hosts)+", and a site refuses a host that is not",
		"use a granted host, or ask the platform team for this one")
	if !slices.ContainsFunc(rules, func(r rule) bool { return r.covers(o.GetKind()) }) || len(checkRules(rules, o)) > 0 {
		return nil
	}
	text, err := json.Marshal(o.Object)
	atSomeSite := &unstructured.Unstructured{}
	if err != nil || json.Unmarshal(bytes.ReplaceAll(text, []byte("${site}"), []byte("some-site")), &atSomeSite.Object) != nil {
		return nil // not an object that a site would get
	}
	return checkRules(rules, atSomeSite)
}

func portsOf(t *api.Team) (ports []string) {
	for _, port := range t.Spec.Ports {
		ports = append(ports, fmt.Sprint(port))
	}
	return ports
}

// WideAntiAffinity finds the required anti-affinity terms that may match pods outside the team's namespaces.
func WideAntiAffinity(t *api.Team, o *unstructured.Unstructured) (problems []Problem) {
	path := append(podPath(o.GetKind()), "spec", "affinity", "podAntiAffinity", "requiredDuringSchedulingIgnoredDuringExecution")
	field, found, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	var terms []corev1.PodAffinityTerm
	if !found || !convert(field, &terms) { // the schema check reports a malformed list
		return nil
	}
	for i, term := range terms {
		var key string
		switch {
		case !subset(term.Namespaces, t.Spec.Namespaces):
			key = "namespaces"
		case term.NamespaceSelector != nil && !selectsOnly(t, term.NamespaceSelector):
			key = "namespaceSelector"
		default:
			continue
		}
		problems = append(problems, Problem{slices.Concat(path, []string{strconv.Itoa(i), key}),
			"reaches beyond the namespaces of team " + t.Name + ", and sites apply the rule only to the team's pods",
			"remove " + key + ", or make the rule preferredDuringSchedulingIgnoredDuringExecution"})
	}
	return problems
}

// selectsOnly reports whether a selector can match no other namespaces than the team's.
func selectsOnly(t *api.Team, s *metav1.LabelSelector) bool {
	own := map[string][]string{corev1.LabelMetadataName: t.Spec.Namespaces, api.LabelTeam: {t.Name}}
	for key, value := range s.MatchLabels {
		if slices.Contains(own[key], value) {
			return true
		}
	}
	return slices.ContainsFunc(s.MatchExpressions, func(r metav1.LabelSelectorRequirement) bool {
		return r.Operator == metav1.LabelSelectorOpIn && subset(r.Values, own[r.Key])
	})
}

func subset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}
