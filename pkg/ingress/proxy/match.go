package proxy

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// target is what rules are matched with.
type target struct {
	request *http.Request
	host    string
	path    requestPath
	query   url.Values // parsed for the first rule that needs it
}

// matcher is a compiled route.Match.
type matcher struct {
	host      hostIndex[bool]
	pathType  route.PathType
	path      string // the part of a matching path that a prefix rewrite replaces
	pathRegex *regexp.Regexp
	method    string
	headers   []valueMatcher
	query     []valueMatcher
}

type valueMatcher struct {
	name, value string
	regex       *regexp.Regexp
}

// newMatcher needs a match that is valid.
func newMatcher(spec route.Match) matcher {
	m := matcher{pathType: spec.Path.Type, method: spec.Method}
	m.host.slot(spec.Host)
	switch spec.Path.Type {
	case route.PathRegex:
		m.pathRegex, _ = spec.Path.Regexp()
	case route.PathPrefix:
		m.path = strings.TrimRight(comparablePath(spec.Path.Value), "/")
	case route.PathExact, route.PathStringPrefix:
		m.path = comparablePath(spec.Path.Value)
	}
	for _, h := range spec.Headers {
		regex, _ := h.Regexp()
		m.headers = append(m.headers, valueMatcher{http.CanonicalHeaderKey(h.Name), h.Value, regex})
	}
	for _, q := range spec.Query {
		regex, _ := q.Regexp()
		m.query = append(m.query, valueMatcher{q.Name, q.Value, regex})
	}
	return m
}

// comparablePath decodes a rule's path, so that the rules "/a b" and "/a%20b" mean the same.
func comparablePath(value string) string {
	if decoded, err := url.PathUnescape(value); err == nil {
		return decoded
	}
	return value
}

func (m *matcher) matches(t *target) bool {
	if !m.matchesPath(t.path.clean) || (m.method != "" && m.method != t.request.Method) || m.host.find(t.host) == nil {
		return false
	}
	for _, h := range m.headers {
		values := t.request.Header[h.name]
		if h.name == "Host" { // net/http moves this header into a field
			values = []string{t.request.Host}
		}
		if len(values) == 0 || !h.matches(strings.Join(values, ",")) {
			return false
		}
	}
	for _, q := range m.query {
		if t.query == nil {
			t.query = t.request.URL.Query()
		}
		if values := t.query[q.name]; len(values) == 0 || !q.matches(values[0]) {
			return false
		}
	}
	return true
}

func (m *matcher) matchesPath(path string) bool {
	switch m.pathType {
	case route.PathExact:
		return path == m.path
	case route.PathPrefix:
		rest, ok := strings.CutPrefix(path, m.path)
		return ok && (rest == "" || rest[0] == '/')
	case route.PathRegex:
		return m.pathRegex.MatchString(path)
	}
	return strings.HasPrefix(path, m.path)
}

func (v valueMatcher) matches(value string) bool {
	if v.regex != nil {
		return v.regex.MatchString(value)
	}
	return value == v.value
}
