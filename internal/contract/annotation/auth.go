package annotation

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Auth holds ingress-nginx's annotations for basic and external authentication.
type Auth struct {
	Secret     string // NAME or NAMESPACE/NAME; turns on basic authentication
	SecretType string // "auth-map", or else an htpasswd file in the key auth
	Realm      string

	URL             AuthURL // turns on external authentication
	Method          string
	SignIn          string
	SignInParameter string
	ReturnTo        string
	Headers         []string
	AlwaysSetCookie bool
	SkipVerify      bool

	Any bool // one of source range, password and service is enough
}

// AuthURL is the value of auth-url.
type AuthURL struct {
	HTTPS bool
	Host  string // a DNS name, an IPv4 address or OwnHost
	Port  uint16
	URI   string // path and query, with variables
}

// OwnHost stands for the host of the request that is authenticated.
const OwnHost = "$host"

// Enabled reports whether requests must be authenticated.
func (a Auth) Enabled() bool { return a.Secret != "" || a.URL.Host != "" }

// Variables lists the nginx variables that the URLs of external authentication may contain.
func Variables() []string {
	return []string{"$host", "$http_host", "$best_http_host", "$scheme", "$pass_access_scheme", "$request_uri",
		"$escaped_request_uri", "$request_method", "$remote_addr"}
}

var (
	secretPattern   = regexp.MustCompile(`^([-a-z0-9]+/)?[-.a-z0-9]+$`)
	variablePattern = regexp.MustCompile(`\$\w*`)
	authURLPattern  = regexp.MustCompile(`^http(s?)://(?:\$(?:host|http_host|best_http_host)|([-.\w]+)(?::(\d+))?)([/?][^#]*)?$`)
	signInPattern   = regexp.MustCompile(`^(/|(https?|\$scheme|\$pass_access_scheme)://[^/?#])[^#]*$`)
)

func basicEntries() []entry {
	return []entry{
		{nginx + "auth-type", essential, func(_ *Options, v string) error { return oneOf(new(string), strings.ToLower(v), "basic") }},
		{nginx + "auth-secret", essential, func(o *Options, v string) error {
			return matching(&o.Auth.Secret, v, secretPattern, "the name of a Secret")
		}},
		{nginx + "auth-secret-type", essential, func(o *Options, v string) error { return oneOf(&o.Auth.SecretType, v, "auth-file", "auth-map") }},
		{nginx + "auth-realm", optional, func(o *Options, v string) error {
			if strings.ContainsFunc(v, unicode.IsControl) {
				return errors.New("one line of text")
			}
			o.Auth.Realm = v
			return nil
		}},
	}
}

func externalEntries() []entry {
	return []entry{
		{nginx + "auth-url", essential, func(o *Options, v string) error { return authURL(&o.Auth.URL, v) }},
		{nginx + "auth-method", essential, func(o *Options, v string) error {
			return oneOf(&o.Auth.Method, strings.ToUpper(v), "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
		}},
		{nginx + "auth-signin", essential, func(o *Options, v string) error {
			if v != "" && !signInPattern.MatchString(v) {
				return errors.New("an http or https URL, or a path, without a fragment")
			}
			return withVariables(&o.Auth.SignIn, v)
		}},
		{nginx + "auth-signin-redirect-param", essential, func(o *Options, v string) error { return token(&o.Auth.SignInParameter, v) }},
		{nginx + "auth-request-redirect", essential, func(o *Options, v string) error { return withVariables(&o.Auth.ReturnTo, v) }},
		{nginx + "auth-response-headers", essential, func(o *Options, v string) error { return tokens(&o.Auth.Headers, v) }},
		{nginx + "auth-always-set-cookie", optional, func(o *Options, v string) error { return flag(&o.Auth.AlwaysSetCookie, v) }},
	}
}

func withVariables(to *string, value string) error {
	unknown := func(name string) bool { return !slices.Contains(Variables(), name) }
	if _, err := url.PathUnescape(value); err != nil || strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }) ||
		slices.ContainsFunc(variablePattern.FindAllString(value, -1), unknown) {
		return errors.New("a percent-encoded URL with no other variables than " + strings.Join(Variables(), ", "))
	}
	*to = value
	return nil
}

func authURL(to *AuthURL, value string) error {
	if value == "" {
		return nil
	}
	m := authURLPattern.FindStringSubmatch(value)
	if m == nil {
		return errors.New("a URL such as http://SERVICE.NAMESPACE.svc.cluster.local:4180/auth or https://$host/oauth2/auth")
	}
	u, standard := AuthURL{HTTPS: m[1] != "", Host: cmp.Or(strings.ToLower(m[2]), OwnHost)}, "80"
	if u.HTTPS {
		standard = "443"
	}
	port, err := strconv.ParseUint(cmp.Or(m[3], standard), 10, 16)
	if u.Port = uint16(port); err != nil || port == 0 {
		return errors.New("a port from 1 to 65535")
	}
	if err := withVariables(&u.URI, "/"+strings.TrimPrefix(m[4], "/")); err != nil {
		return err
	}
	*to = u
	return nil
}

// incompleteAuth finds authentication that is only half configured, which ingress-nginx would serve to everybody.
func incompleteAuth(annotations map[string]string, groups map[string][]string) (findings []Finding) {
	set := func(key string) bool {
		return groups[key] != nil && strings.TrimSpace(annotations[groups[key][0]]) != ""
	}
	require := func(key string, family []entry) {
		switch i := slices.IndexFunc(family, func(e entry) bool { return set(e.key) }); {
		case set(key):
		case i >= 0:
			findings = append(findings, Finding{Key: groups[family[i].key][0], Text: "protects nothing without " + key,
				Remedy: "set both or neither", Blocks: true})
		case groups[key] != nil: // charts write empty values for a feature that is off
			findings = append(findings, Finding{Key: groups[key][0], Text: "is empty", Remedy: "give it a value, or remove it"})
		}
	}
	require(nginx+"auth-type", basicEntries())
	require(nginx+"auth-secret", basicEntries())
	require(nginx+"auth-url", externalEntries())
	return findings
}
