package gateway

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// ruleSpec is a rule of either kind of route. A GRPCRoute's filters and backends are a subset of an HTTPRoute's.
type ruleSpec struct {
	gatewayv1.HTTPRouteRule         // without Matches
	matches                 []match // at least one
}

// match is one alternative of a rule.
type match struct {
	route.Match
	rank rank
	err  error // why the match cannot be expressed
}

// rank orders the matches of one hostname: the first difference decides, and the greater number wins.
type rank [5]int

// The first element of an HTTP match's rank. Gateway API leaves the place of regular expressions open; after the
// prefixes, a rule for "/" would hide them all.
const (
	rankPrefix = iota
	rankRegex
	rankExact
)

// rule is an entry of the route table with its precedence.
type rule struct {
	route.Rule
	host hostname
	rank rank
}

// inPrecedence sorts stably, so that the older route and then the earlier rule wins a tie.
func inPrecedence(rules []rule) []route.Rule {
	specificity := func(h hostname) int {
		if h.wildcard() {
			return len(h)
		}
		return 1 << 10 // longer than any name
	}
	var sorted []route.Rule
	for _, r := range slices.SortedStableFunc(slices.Values(rules), func(a, b rule) int {
		return cmp.Or(cmp.Compare(specificity(b.host), specificity(a.host)), slices.Compare(b.rank[:], a.rank[:]))
	}) {
		sorted = append(sorted, r.Rule)
	}
	return sorted
}

// compiled is what a route contributes to every listener that it is attached to.
type compiled struct {
	rules      []rule
	valid      int      // how many of the route's rules
	invalid    []string // what is wrong with each of the others
	unresolved *problem // the first reference that does not resolve
}

func (c compiled) refusal() *problem {
	if c.valid > 0 || len(c.invalid) == 0 {
		return nil
	}
	return newProblem(gatewayv1.RouteReasonUnsupportedValue, strings.Join(c.invalid, "; "))
}

// compile translates a route's rules. An invalid rule answers 500 wherever its matches can be expressed. If the rule
// were left out, a request that should pass an unsupported filter, such as authentication, would fall to a broader rule.
func compile(r *anyRoute, refs references) compiled {
	var c compiled
	for i, spec := range r.specs {
		name := fmt.Sprintf("%s spec.rules[%d]", route.RuleName(string(r.kind), r.GetNamespace(), r.GetName()), i)
		action, unresolved, err := newAction(spec.HTTPRouteRule, referrer{r.kind, r.GetNamespace()}, refs)
		c.unresolved = cmp.Or(c.unresolved, unresolved)
		var usable []match
		for _, m := range spec.matches {
			if bad := cmp.Or(m.err, route.Rule{Name: name, Match: m.Match}.Validate()); bad != nil {
				err = cmp.Or(err, bad)
				continue
			}
			usable = append(usable, m)
			action.Name, action.Match = name, m.Match
			err = cmp.Or(err, action.Validate())
		}
		if err != nil {
			c.invalid = append(c.invalid, fmt.Sprintf("spec.rules[%d]: %v", i, err))
			action = route.Rule{Name: name, Status: http.StatusInternalServerError}
		} else {
			c.valid++
		}
		for _, m := range usable {
			action.Match = m.Match
			c.rules = append(c.rules, rule{Rule: action, rank: m.rank})
		}
	}
	return c
}
