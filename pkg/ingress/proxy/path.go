package proxy

import (
	"net/url"
	"path"
	"strings"

	"github.com/atollhq/atoll/pkg/ingress/route"
)

// requestPath is a request's path in the two forms that the proxy needs.
type requestPath struct {
	// clean is decoded and has neither dot segments nor repeated slashes. Rules are matched with this form, so another
	// spelling of a path cannot avoid the path's rule.
	clean string
	// escaped is what the backend gets. It is the client's own spelling, because some APIs need %2F or //, unless that
	// has dot segments: then the backend gets the path that the rule was chosen for.
	escaped string
}

// parsePath refuses a path that backends resolve in different ways.
func parsePath(u *url.URL) (p requestPath, ok bool) {
	decoded := u.Path
	if decoded == "" {
		return requestPath{"/", "/"}, u.Opaque == ""
	}
	dots, ambiguous := dotSegments(decoded)
	if decoded[0] != '/' || ambiguous || strings.Contains(decoded, "\x00") {
		return requestPath{}, false
	}
	p = requestPath{clean: decoded, escaped: u.RawPath}
	if p.escaped == "" { // the client used the default encoding
		p.escaped = u.EscapedPath()
	}
	p.escaped = escapeStrays(p.escaped)
	if dots || strings.Contains(decoded, "//") {
		p.clean = path.Clean(decoded)
		if last := decoded[strings.LastIndexByte(decoded, '/')+1:]; p.clean != "/" && (last == "" || last == "." || last == "..") {
			p.clean += "/"
		}
	}
	if dots {
		p.escaped = withoutDotSegments(p.escaped)
	}
	return p, true
}

// dotSegments reports "." and ".." segments, and as ambiguous the segments that only some servers take for those: "..;x"
// for Java servlet containers, and "..\x" for Windows.
func dotSegments(decoded string) (plain, ambiguous bool) {
	if !strings.Contains(decoded, ".") {
		return false, false
	}
	for segment := range strings.SplitSeq(decoded, "/") {
		if segment == "." || segment == ".." {
			plain = true
			continue
		}
		for piece := range strings.SplitSeq(segment, `\`) {
			if name, _, _ := strings.Cut(piece, ";"); name == "." || name == ".." {
				ambiguous = true
			}
		}
	}
	return plain, ambiguous
}

// slice returns clean[from:to] in the client's own spelling. Repeated slashes are merged, as in nginx, but encoded
// slashes are data and all stay.
func (p requestPath) slice(from, to int) string {
	escaped := p.escaped
	for strings.Contains(escaped, "//") {
		escaped = strings.ReplaceAll(escaped, "//", "/")
	}
	if to < len(p.clean) {
		escaped = escaped[:escapedOffset(escaped, to)]
	}
	return escaped[escapedOffset(escaped, from):]
}

// rewrite returns the escaped path after a rewrite. It refuses a result with dot segments, which a capture such as the
// one of "/api(.*)" can cut out of "/api../secret".
func (m *matcher) rewrite(p requestPath, how *route.PathRewrite) (escaped string, ok bool) {
	if how == nil {
		return p.escaped, true
	}
	switch how.Type {
	case route.RewritePrefix:
		escaped = how.Value
		if rest := p.slice(len(m.path), len(p.clean)); strings.HasPrefix(rest, "/") {
			escaped = strings.TrimSuffix(escaped, "/") + rest
		} else if rest != "" || m.pathType == route.PathStringPrefix {
			escaped += rest
		} else {
			escaped = strings.TrimSuffix(escaped, "/")
		}
	case route.RewriteRegex:
		escaped = m.expand(p, how.Value)
	default:
		escaped = how.Value
	}
	if !strings.HasPrefix(escaped, "/") {
		escaped = "/" + escaped
	}
	decoded, err := url.PathUnescape(escaped)
	plain, ambiguous := dotSegments(decoded)
	return escaped, err == nil && !plain && !ambiguous
}

// expand replaces $1 to $9. Regexp.Expand does not fit: it reads "$1_a" as one name, where nginx reads "$1" and "_a".
func (m *matcher) expand(p requestPath, template string) string {
	var captures []int
	if m.pathRegex != nil {
		captures = m.pathRegex.FindStringSubmatchIndex(p.clean)
	}
	var b strings.Builder
	for i := 0; i < len(template); i++ {
		if template[i] != '$' || i+1 == len(template) || template[i+1] < '1' || template[i+1] > '9' {
			b.WriteByte(template[i])
			continue
		}
		i++
		if n := 2 * int(template[i]-'0'); n < len(captures) && captures[n] >= 0 {
			b.WriteString(p.slice(captures[n], captures[n+1]))
		}
	}
	return b.String()
}

// setPath makes u encode as escaped, which must be a valid encoding.
func setPath(u *url.URL, escaped string) {
	u.Path, _ = url.PathUnescape(escaped)
	u.RawPath = escapeStrays(escaped)
}
