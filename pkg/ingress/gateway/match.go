package gateway

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"k8s.io/utils/ptr"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

func fromHTTPRoute(o *gatewayv1.HTTPRoute) *anyRoute {
	r := &anyRoute{Object: o, kind: kindHTTPRoute, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, status: o.Status.RouteStatus}
	for _, rule := range o.Spec.Rules {
		r.specs = append(r.specs, ruleSpec{rule, convertMatches(rule.Matches, httpMatch)})
	}
	return r
}

func fromGRPCRoute(o *gatewayv1.GRPCRoute) *anyRoute {
	r := &anyRoute{Object: o, kind: kindGRPCRoute, parentRefs: o.Spec.ParentRefs, hostnames: o.Spec.Hostnames, status: o.Status.RouteStatus}
	for _, rule := range o.Spec.Rules {
		spec := ruleSpec{matches: convertMatches(rule.Matches, grpcMatch)}
		//lint:ignore SA1019 newAction refuses a route that sets the field
		spec.Filters, spec.SessionPersistence = httpFilters(rule.Filters), rule.SessionPersistence
		for _, b := range rule.BackendRefs {
			spec.BackendRefs = append(spec.BackendRefs, gatewayv1.HTTPBackendRef{BackendRef: b.BackendRef, Filters: httpFilters(b.Filters)})
		}
		r.specs = append(r.specs, spec)
	}
	return r
}

func httpFilters(filters []gatewayv1.GRPCRouteFilter) (converted []gatewayv1.HTTPRouteFilter) {
	for _, f := range filters {
		converted = append(converted, gatewayv1.HTTPRouteFilter{
			Type:                  gatewayv1.HTTPRouteFilterType(f.Type),
			RequestHeaderModifier: f.RequestHeaderModifier, ResponseHeaderModifier: f.ResponseHeaderModifier,
		})
	}
	return converted
}

// convertMatches treats a rule without matches as one with an empty match, which every request satisfies.
func convertMatches[M any](specs []M, convert func(M) match) (matches []match) {
	if len(specs) == 0 {
		specs = make([]M, 1)
	}
	for _, spec := range specs {
		matches = append(matches, convert(spec))
	}
	return matches
}

func httpMatch(spec gatewayv1.HTTPRouteMatch) (m match) {
	path := ptr.Deref(spec.Path, gatewayv1.HTTPPathMatch{})
	value, kind := ptr.Deref(path.Value, "/"), rankPrefix
	switch t := ptr.Deref(path.Type, gatewayv1.PathMatchPathPrefix); t {
	case gatewayv1.PathMatchPathPrefix:
		m.Path.Type = route.PathPrefix
		m.Path.Value, m.err = url.PathUnescape(value) // the proxy compares decoded paths
		value = strings.TrimSuffix(m.Path.Value, "/")
	case gatewayv1.PathMatchExact:
		m.Path.Type, kind = route.PathExact, rankExact
		m.Path.Value, m.err = url.PathUnescape(value)
		value = ""
	case gatewayv1.PathMatchRegularExpression:
		m.Path, kind = route.PathMatch{Type: route.PathRegex, Value: m.group(value) + "$"}, rankRegex
	default:
		m.err = fmt.Errorf("atoll does not support the path type %s", t)
	}
	m.Method = string(ptr.Deref(spec.Method, ""))
	for _, h := range spec.Headers {
		m.Headers = m.require(m.Headers, strings.ToLower(string(h.Name)), h.Value, string(ptr.Deref(h.Type, exact)))
	}
	for _, q := range spec.QueryParams {
		m.Query = m.require(m.Query, string(q.Name), q.Value, string(ptr.Deref(q.Type, exact)))
	}
	m.rank = rank{kind, len(value), min(len(m.Method), 1), len(m.Headers), len(m.Query)}
	return m
}

// The match types of headers, query parameters and gRPC methods.
const (
	exact   = "Exact"
	pattern = "RegularExpression"
)

func grpcMatch(spec gatewayv1.GRPCRouteMatch) (m match) {
	method := ptr.Deref(spec.Method, gatewayv1.GRPCMethodMatch{})
	service, name := ptr.Deref(method.Service, ""), ptr.Deref(method.Method, "")
	regex := m.isRegex(string(ptr.Deref(method.Type, exact)))
	element := func(value string) string {
		switch {
		case value == "":
			return "[^/]+"
		case regex: // the anchors that people write would never match in the middle of a path
			return m.group(strings.TrimSuffix(strings.TrimPrefix(value, "^"), "$"))
		}
		return regexp.QuoteMeta(value)
	}
	switch {
	case service == "" && name == "":
	case !regex && service != "" && name != "":
		m.Path = route.PathMatch{Type: route.PathExact, Value: "/" + service + "/" + name}
	default:
		m.Path = route.PathMatch{Type: route.PathRegex, Value: "/" + element(service) + "/" + element(name) + "$"}
	}
	for _, h := range spec.Headers {
		m.Headers = m.require(m.Headers, strings.ToLower(string(h.Name)), h.Value, string(ptr.Deref(h.Type, exact)))
	}
	m.rank = rank{len(service), len(name), len(m.Headers)}
	return m
}

// require adds a condition, unless the list has one for that name: Gateway API says that only the first counts.
func (m *match) require(list []route.ValueMatch, name, value, matchType string) []route.ValueMatch {
	if slices.ContainsFunc(list, func(v route.ValueMatch) bool { return v.Name == name }) {
		return list
	}
	return append(list, route.ValueMatch{Name: name, Value: value, Regex: m.isRegex(matchType)})
}

func (m *match) isRegex(matchType string) bool {
	if matchType != exact && matchType != pattern {
		m.err = fmt.Errorf("atoll does not support the match type %s", matchType)
	}
	return matchType == pattern
}

// group checks an expression on its own, because one such as "a)|(b" would become valid inside the parentheses.
func (m *match) group(expression string) string {
	if _, err := regexp.Compile(expression); err != nil {
		m.err = fmt.Errorf("%w; use RE2 syntax", err)
	}
	return "(?:" + expression + ")"
}
