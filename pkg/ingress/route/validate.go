package route

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

const (
	maxHostBytes  = 256 // a DNS name and a wildcard
	maxRegexBytes = 4096
)

// Validate reports a pattern that has none of the forms of Host.
func (h Host) Validate() error {
	if h == AnyHost {
		return nil
	}
	name, multi := strings.CutPrefix(string(h), "**.")
	if !multi {
		name = strings.TrimPrefix(name, "*.")
	}
	if len(h) > maxHostBytes || !only(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.:") || name[0] == '.' {
		return fmt.Errorf("host %q is not a lower-case name, with or without a wildcard as its first label", h)
	}
	return nil
}

// Validate reports everything that is wrong with a rule. The proxy answers 500 to the requests that match an invalid
// rule, and skips a rule whose Match is invalid.
func (r Rule) Validate() error {
	errs := []error{r.Match.Validate(), r.RequestHeaders.validate(), r.ResponseHeaders.validate()}
	for _, source := range slices.Concat(r.AllowSources, r.DenySources) {
		errs = append(errs, require(source.IsValid(), "a source range is not valid"))
	}
	errs = append(errs,
		require(r.Status == 0 || (r.Status >= 400 && r.Status <= 599), "status %d is not between 400 and 599", r.Status),
		require(r.MaxBodyBytes >= 0, "the body limit %d is negative", r.MaxBodyBytes),
		validateAuthority(r.RewriteHost), r.RewritePath.validate(r.Match.Path),
		r.Redirect.validate(r.Match.Path), r.CORS.validate(), r.Auth.validate(), r.ClientCert.validate())
	if r.Respond != nil {
		errs = append(errs, Header{"Content-Type", r.Respond.ContentType}.validate())
	}
	if a := r.Affinity; a != nil {
		errs = append(errs, require(isToken(a.Cookie), "%q is not a cookie name", a.Cookie),
			require(isURLText(a.Path) && !strings.Contains(a.Path, ";"), "%q is not a cookie path", a.Path))
	}
	if o := r.Overflow; o != nil {
		errs = append(errs, o.Backend.validate(), require(o.Above > 0, "the overflow threshold %d is not positive", o.Above))
	}
	for _, b := range r.Backends {
		errs = append(errs, b.validate())
	}
	return errors.Join(errs...)
}

// Validate reports conditions that cannot be evaluated.
func (m Match) Validate() error {
	errs := []error{m.Host.Validate(), require(m.Method == "" || isToken(m.Method), "%q is not an HTTP method", m.Method)}
	switch p := m.Path; p.Type {
	case "":
	case PathExact, PathPrefix, PathStringPrefix:
		errs = append(errs, require(strings.HasPrefix(p.Value, "/"), "path %q does not start with a slash", p.Value))
	case PathRegex:
		_, err := p.Regexp()
		errs = append(errs, err)
	default:
		errs = append(errs, fmt.Errorf("path type %q is unknown", p.Type))
	}
	for _, h := range m.Headers {
		errs = append(errs, require(isToken(h.Name), "%q is not a header name", h.Name))
	}
	for _, v := range slices.Concat(m.Headers, m.Query) {
		_, err := v.Regexp()
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Regexp compiles a PathRegex with its anchor, and returns nil for the other types.
func (p PathMatch) Regexp() (*regexp.Regexp, error) {
	if p.Type != PathRegex {
		return nil, nil
	}
	return compile(p.Value, "")
}

// Regexp compiles Value with its anchors, and returns nil unless Regex is set.
func (v ValueMatch) Regexp() (*regexp.Regexp, error) {
	if !v.Regex {
		return nil, nil
	}
	return compile(v.Value, "$")
}

func compile(expr, end string) (*regexp.Regexp, error) {
	if len(expr) > maxRegexBytes {
		return nil, fmt.Errorf("a regular expression has %d bytes, and the limit is %d", len(expr), maxRegexBytes)
	}
	// Compiled alone first, so that an expression such as "a)|(b" cannot escape from the anchors.
	if _, err := regexp.Compile(expr); err != nil {
		return nil, err
	}
	return regexp.Compile("^(?:" + expr + ")" + end)
}

func (p *PathRewrite) validate(match PathMatch) error {
	if p == nil {
		return nil
	}
	if _, err := url.PathUnescape(p.Value); err != nil || !isURLText(p.Value) || strings.ContainsAny(p.Value, "?#") {
		return fmt.Errorf("rewrite %q is not a URL path without query and fragment", p.Value)
	}
	switch p.Type {
	case RewriteFull, RewriteRegex:
		return nil
	case RewritePrefix:
		return require(match.Type != PathRegex, "a prefix rewrite needs a prefix or exact path, not a regular expression")
	}
	return fmt.Errorf("rewrite type %q is unknown", p.Type)
}

func (r *Redirect) validate(match PathMatch) error {
	if r == nil {
		return nil
	}
	_, err := url.Parse(r.URL)
	return errors.Join(
		require(slices.Contains([]int{301, 302, 303, 307, 308}, r.Status),
			"redirect status %d is not 301, 302, 303, 307 or 308", r.Status),
		require(err == nil && isURLText(r.URL), "redirect target %q is not a URL", r.URL),
		require(r.Scheme == "" || r.Scheme == "http" || r.Scheme == "https", "scheme %q is not http or https", r.Scheme),
		validateAuthority(r.Host), r.Path.validate(match))
}

func (c *CORS) validate() error {
	if c == nil {
		return nil
	}
	var errs []error
	for _, origin := range c.AllowOrigins {
		ok := origin == "*" || (isURLText(origin) && strings.Contains(origin, "://") && strings.Count(origin, "*") <= 1)
		errs = append(errs, require(ok, "CORS origin %q is neither * nor a scheme and a host", origin))
	}
	for _, name := range slices.Concat(c.AllowMethods, c.AllowHeaders, c.ExposeHeaders) {
		errs = append(errs, require(isToken(name), "CORS: %q is not a method or header name", name))
	}
	return errors.Join(errs...)
}

func (b Backend) validate() error {
	errs := []error{b.RequestHeaders.validate(), b.ResponseHeaders.validate(),
		require(b.Protocol == HTTP1 || b.Protocol == H2C || b.Protocol == HTTPS, "protocol %q is unknown", b.Protocol)}
	for _, e := range b.Endpoints {
		errs = append(errs, require(e.IsValid() && e.Port() != 0, "backend %s has an endpoint without address or port", b.Name))
	}
	return errors.Join(errs...)
}

func (e HeaderEdits) validate() error {
	var errs []error
	for _, name := range e.Remove {
		errs = append(errs, Header{Name: name}.validate())
	}
	for _, h := range slices.Concat(e.Set, e.Add) {
		errs = append(errs, h.validate())
	}
	return errors.Join(errs...)
}

func (h Header) validate() error {
	switch {
	case !isToken(h.Name):
		return fmt.Errorf("%q is not a header name", h.Name)
	case strings.EqualFold(h.Name, "Content-Length"), strings.EqualFold(h.Name, "Transfer-Encoding"):
		return fmt.Errorf("header %s frames the message and cannot be changed", h.Name)
	case strings.ContainsFunc(h.Value, func(r rune) bool { return (r < ' ' && r != '\t') || r == 0x7f }):
		return fmt.Errorf("the value of header %s contains a control character", h.Name) // the value may be a secret
	}
	return nil
}

const alphanumerics = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

func validateAuthority(host string) error {
	return require(host == "" || only(host, alphanumerics+"-_.:[]"), "%q is not a host name", host)
}

// isToken reports whether s is a token of RFC 9110, section 5.6.2.
func isToken(s string) bool { return only(s, alphanumerics+"!#$%&'*+-.^_`|~") }

func isURLText(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// only reports whether s is not empty and consists of allowed characters.
func only(s, allowed string) bool { return s != "" && strings.TrimLeft(s, allowed) == "" }

func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}
