package annotation

import (
	"errors"
	"slices"
	"strings"
)

const (
	nginx     = "nginx.ingress.kubernetes.io/"
	traefik   = "traefik.ingress.kubernetes.io/"
	allowHTTP = "kubernetes.io/ingress.allow-http"
)

const essential, optional = true, false

// entry is one supported annotation.
type entry struct {
	key string
	// essential annotations decide who reaches what, so a bad value blocks the Ingress. Other bad values are skipped.
	essential bool
	// set stores a value. Its error describes the valid values.
	set func(o *Options, value string) error
}

// table is mirrored by docs/reference/ingress-annotations.md; a test compares the keys.
func table() []entry {
	return slices.Concat(basicEntries(), externalEntries(), clientCertEntries(), overflowEntries(), []entry{
		{nginx + "satisfy", optional, func(o *Options, v string) error {
			o.Auth.Any = v == "any"
			return oneOf(new(string), v, "all", "any")
		}},
		{nginx + "proxy-ssl-verify", essential, func(o *Options, v string) error {
			if o.Auth.SkipVerify = isOff(v); v != "" && !isOff(v) {
				return errors.New(`"off", because the certificates of pods cannot be verified`)
			}
			return nil
		}},

		{nginx + "use-regex", essential, func(o *Options, v string) error {
			var on bool
			err := flag(&on, v)
			o.Regex = o.Regex || on // rewrite-target implies it
			return err
		}},
		{nginx + "rewrite-target", essential, func(o *Options, v string) error {
			o.Regex = o.Regex || v != ""
			return target(&o.RewriteTarget, v)
		}},
		{nginx + "x-forwarded-prefix", optional, func(o *Options, v string) error { return path(&o.ForwardedPrefix, v) }},
		{nginx + "upstream-vhost", essential, func(o *Options, v string) error { return authority(&o.UpstreamHost, v) }},
		{nginx + "server-alias", optional, func(o *Options, v string) error { return hosts(&o.Aliases, v) }},

		{nginx + "ssl-redirect", essential, func(o *Options, v string) error { return optionalFlag(&o.SSLRedirect, v) }},
		{nginx + "force-ssl-redirect", essential, func(o *Options, v string) error { return flag(&o.ForceRedirect, v) }},
		{nginx + "app-root", optional, func(o *Options, v string) error { return path(&o.AppRoot, v) }},
		{nginx + "permanent-redirect", essential, func(o *Options, v string) error { return location(&o.Permanent, v) }},
		{nginx + "permanent-redirect-code", optional, func(o *Options, v string) error { return redirectStatus(&o.Permanent.Status, v) }},
		{nginx + "temporal-redirect", essential, func(o *Options, v string) error { return location(&o.Temporal, v) }},
		{nginx + "temporal-redirect-code", optional, func(o *Options, v string) error { return redirectStatus(&o.Temporal.Status, v) }},

		{nginx + "allowlist-source-range", essential, func(o *Options, v string) error { return ranges(&o.AllowSources, v) }},
		{nginx + "whitelist-source-range", essential, func(o *Options, v string) error {
			if len(o.AllowSources) > 0 { // keys are parsed in order, and the newer name wins
				return nil
			}
			return ranges(&o.AllowSources, v)
		}},
		{nginx + "denylist-source-range", essential, func(o *Options, v string) error { return ranges(&o.DenySources, v) }},

		{nginx + "backend-protocol", essential, func(o *Options, v string) error {
			return oneOf(&o.BackendProtocol, strings.ToUpper(v), "HTTP", "HTTPS", "GRPC", "GRPCS")
		}},
		{nginx + "proxy-body-size", optional, func(o *Options, v string) error { return size(&o.MaxBodyBytes, v) }},
		{nginx + "proxy-connect-timeout", optional, func(o *Options, v string) error { return seconds(&o.ConnectTimeout, v) }},
		{nginx + "proxy-send-timeout", optional, func(o *Options, v string) error { return seconds(&o.SendTimeout, v) }},
		{nginx + "proxy-read-timeout", optional, func(o *Options, v string) error { return seconds(&o.ReadTimeout, v) }},

		{nginx + "enable-access-log", optional, func(o *Options, v string) error { return flag(&o.AccessLog, v) }},

		{nginx + "enable-cors", optional, func(o *Options, v string) error { return flag(&o.CORS.Enabled, v) }},
		{nginx + "cors-allow-origin", essential, func(o *Options, v string) error { return origins(&o.CORS.Origins, v) }},
		{nginx + "cors-allow-methods", optional, func(o *Options, v string) error { return tokens(&o.CORS.Methods, v) }},
		{nginx + "cors-allow-headers", optional, func(o *Options, v string) error { return tokens(&o.CORS.Headers, v) }},
		{nginx + "cors-expose-headers", optional, func(o *Options, v string) error { return tokens(&o.CORS.ExposeHeaders, v) }},
		{nginx + "cors-allow-credentials", essential, func(o *Options, v string) error { return optionalFlag(&o.CORS.Credentials, v) }},
		{nginx + "cors-max-age", optional, func(o *Options, v string) error { return seconds(&o.CORS.MaxAge, v) }},

		{nginx + "affinity", optional, func(o *Options, v string) error {
			o.Affinity.Enabled = v == "cookie"
			return oneOf(new(string), v, "cookie")
		}},
		{nginx + "session-cookie-name", optional, func(o *Options, v string) error { return token(&o.Affinity.Cookie, v) }},
		{nginx + "session-cookie-path", optional, func(o *Options, v string) error { return path(&o.Affinity.Path, v) }},
		{nginx + "session-cookie-expires", optional, func(o *Options, v string) error { return seconds(&o.Affinity.MaxAge, v) }},
		{nginx + "session-cookie-max-age", optional, func(o *Options, v string) error { return seconds(&o.Affinity.MaxAge, v) }},

		{traefik + "router.entrypoints", essential, entrypoints},
		{traefik + "router.tls", essential, func(o *Options, v string) error {
			var on bool
			err := flag(&on, v)
			o.NoHTTP = o.NoHTTP || on
			return err
		}},
		{traefik + "router.pathmatcher", essential, func(o *Options, v string) error {
			return oneOf(&o.PathMatcher, v, "Path", "PathPrefix", "PathRegexp")
		}},
		{traefik + "router.priority", optional, func(o *Options, v string) error { return integer(&o.Priority, v) }},

		{allowHTTP, essential, func(o *Options, v string) error {
			allow := true
			err := flag(&allow, v)
			o.NoHTTP = o.NoHTTP || !allow
			return err
		}},
	})
}

// entrypoints knows the names that K3s and Traefik's documentation use. Any other name may stand for a private port.
func entrypoints(o *Options, value string) error {
	var http, https bool
	for _, name := range list(value) {
		switch {
		case slices.Contains([]string{"web", "http"}, name):
			http = true
		case slices.Contains([]string{"websecure", "https"}, name):
			https = true
		default:
			return errors.New("web, websecure or both")
		}
	}
	if http || https {
		o.NoHTTP, o.NoHTTPS = o.NoHTTP || !http, !https
	}
	return nil
}
