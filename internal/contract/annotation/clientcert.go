package annotation

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// ClientCert holds ingress-nginx's auth-tls-* annotations.
type ClientCert struct {
	Secret    string // NAME or NAMESPACE/NAME
	Verify    string // "on", "off", "optional" or "optional_no_ca"; empty means "on"
	Depth     int    // zero selects the default
	Subject   string // a regular expression
	ErrorPage string
	Pass      bool
}

// Enabled reports whether clients are asked for a certificate.
func (c ClientCert) Enabled() bool { return c.Secret != "" && !c.Off() }

// Off reports whether the Ingress opts out, also of what another Ingress asks for the same host.
func (c ClientCert) Off() bool { return c.Verify == "off" }

const authTLS = nginx + "auth-tls-"

var errorPagePattern = regexp.MustCompile(`^https?://[-.\w]+(:\d{1,5})?(/[-./\w]*)?$`)

func clientCertEntries() []entry {
	return []entry{
		{authTLS + "secret", essential, func(o *Options, v string) error {
			o.ClientCert.Secret = v // even a bad name must close the host's other paths
			return matching(new(string), v, secretPattern, "the name of a Secret")
		}},
		{authTLS + "verify-client", essential, func(o *Options, v string) error {
			// Beside a Secret, whose key is parsed first, ingress-nginx would take "false" for "on".
			if isOff(v) && o.ClientCert.Secret == "" {
				v = "off"
			}
			return oneOf(&o.ClientCert.Verify, v, "on", "off", "optional", "optional_no_ca")
		}},
		{authTLS + "verify-depth", optional, func(o *Options, v string) error {
			depth, err := strconv.ParseUint(v, 10, 8)
			if err != nil && v != "" {
				return errors.New(`a number of intermediate CAs, such as "2"`)
			}
			o.ClientCert.Depth = int(depth)
			return nil
		}},
		{authTLS + "match-cn", essential, func(o *Options, v string) error {
			_, err := regexp.Compile(v)
			if err != nil || (v != "" && !strings.HasPrefix(v, "CN=")) {
				return errors.New("an RE2 expression that starts with CN=")
			}
			o.ClientCert.Subject = v
			return nil
		}},
		{authTLS + "error-page", optional, func(o *Options, v string) error {
			return matching(&o.ClientCert.ErrorPage, v, errorPagePattern, "an http or https URL without a query")
		}},
		{authTLS + "pass-certificate-to-upstream", essential, func(o *Options, v string) error {
			if isOff(v) {
				return nil
			}
			return flag(&o.ClientCert.Pass, v)
		}},
	}
}

// incomplete finds annotations whose author expects a check that would not happen.
func (c ClientCert) incomplete(groups map[string][]string) []Finding {
	find := func(name, text, remedy string, blocks bool) []Finding {
		return []Finding{{Key: groups[authTLS+name][0], Text: text, Remedy: remedy, Blocks: blocks}}
	}
	needsSecret := func(name string) []Finding {
		return find(name, "protects nothing without "+authTLS+"secret", "set both or neither", true)
	}
	switch {
	case c.Off() && c.Subject != "":
		return find("match-cn", "contradicts auth-tls-verify-client", "remove one of the two", true)
	case c.Off(), c.Secret != "":
		return nil
	case c.Verify != "":
		return needsSecret("verify-client")
	case c.Subject != "":
		return needsSecret("match-cn")
	case c.ErrorPage != "":
		return needsSecret("error-page")
	case c.Pass:
		return needsSecret("pass-certificate-to-upstream")
	case c.Depth != 0:
		return find("verify-depth", "lacks "+authTLS+"secret", "set both or neither", false)
	case groups[authTLS+"secret"] != nil:
		return find("secret", "is empty", "give it a value, or remove it", false)
	}
	return nil
}
