package proxy

import (
	"net"
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// maxNameBytes is the length of the longest DNS name. It bounds the lookups that one Host header can cause.
const maxNameBytes = 253

// hostIndex finds the value of the most specific pattern that matches a name. The zero value is empty.
type hostIndex[T any] struct {
	exact    map[string]*T
	oneLabel map[string]*T // by the name after "*."
	labels   map[string]*T // by the name after "**."
	any      *T
}

// slot returns the value of a pattern, which is created if the index does not have the pattern yet.
func (x *hostIndex[T]) slot(pattern route.Host) *T {
	if pattern == route.AnyHost {
		if x.any == nil {
			x.any = new(T)
		}
		return x.any
	}
	m, key := &x.exact, string(pattern)
	if suffix, ok := strings.CutPrefix(key, "**."); ok {
		m, key = &x.labels, suffix
	} else if suffix, ok := strings.CutPrefix(key, "*."); ok {
		m, key = &x.oneLabel, suffix
	}
	if *m == nil {
		*m = map[string]*T{}
	}
	if (*m)[key] == nil {
		(*m)[key] = new(T)
	}
	return (*m)[key]
}

// find returns nil if no pattern matches.
func (x *hostIndex[T]) find(name string) *T {
	if v := x.exact[name]; v != nil {
		return v
	}
	label, suffix, _ := strings.Cut(name, ".")
	if label == "" || len(name) > maxNameBytes {
		return x.any
	}
	if v := x.oneLabel[suffix]; v != nil {
		return v
	}
	for ; suffix != ""; _, suffix, _ = strings.Cut(suffix, ".") {
		if v := x.labels[suffix]; v != nil {
			return v
		}
	}
	return x.any
}

// hostName reduces a Host header or server name to what patterns are compared with: no port, no final dot, lower case.
func hostName(authority string) string {
	if strings.HasSuffix(authority, "]") {
		authority = strings.Trim(authority, "[]")
	} else if strings.Contains(authority, ":") {
		if host, _, err := net.SplitHostPort(authority); err == nil {
			authority = host
		}
	}
	return strings.ToLower(strings.TrimSuffix(authority, "."))
}
