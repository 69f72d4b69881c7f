package gateway

import (
	"slices"
	"strings"

	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// hostname is a name, a wildcard such as *.example.com that stands for one or more labels, or empty for every name.
type hostname string

func (h hostname) wildcard() bool { return h == "" || h[0] == '*' }

func (h hostname) pattern() route.Host {
	if h != "" && h.wildcard() {
		return route.Host("*" + h)
	}
	return route.Host(h)
}

// covers reports whether every name that matches other also matches h.
func (h hostname) covers(other hostname) bool {
	return h == "" || h == other || (h.wildcard() && strings.HasSuffix(string(other), string(h[1:])))
}

func (h hostname) overlaps(other hostname) bool { return h.covers(other) || other.covers(h) }

// intersect returns the hostnames that a route serves on a listener.
func intersect(listener hostname, ofRoute []gatewayv1.Hostname) []hostname {
	if len(ofRoute) == 0 {
		return []hostname{listener}
	}
	var common []hostname
	for _, name := range ofRoute {
		switch h := hostname(name); {
		case listener.covers(h):
			common = append(common, h)
		case h.covers(listener):
			common = append(common, listener)
		}
	}
	slices.Sort(common)
	return slices.Compact(common)
}
