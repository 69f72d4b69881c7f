package annotation

import (
	"slices"
	"strconv"
	"strings"
)

// forController reports whether a key addresses an ingress controller that can run in a site. Keys for cloud load
// balancers, cert-manager, external-dns and the like are somebody else's business.
func forController(key string) bool {
	prefix, _, _ := strings.Cut(key, "/")
	return key == allowHTTP || slices.Contains([]string{
		"nginx.ingress.kubernetes.io", "traefik.ingress.kubernetes.io", "ingress.kubernetes.io", "nginx.org", "nginx.com",
		"haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "konghq.com", "projectcontour.io", "k8s.apisix.apache.org",
	}, prefix)
}

// unsupported judges an annotation that is not in the table. Words in the name decide, not a list of names, so that an
// access restriction that is unknown here fails closed too.
func unsupported(key, value string) (f Finding, matters bool) {
	_, name, _ := strings.Cut(key, "/")
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
	}
	switch {
	case value == "", value == "false" && has("enable", "canary", "passthrough", "ssl-redirect"), value == "off" && has("buffering", "auth-tls-verify"):
		return Finding{}, false // asks for what the proxy does anyway
	case name == "canary":
		return Finding{key, "is not supported", "split the traffic with an HTTPRoute, which has weights and header matches", true}, true
	case name == "router.middlewares":
		return Finding{key, "may restrict access and is not supported", "replace redirectScheme, stripPrefix and ipAllowList by the annotations " +
			nginx + "force-ssl-redirect, rewrite-target and allowlist-source-range, which work for every class; move other middlewares into the app", true}, true
	case has("auth", "jwt", "oidc", "middleware", "plugin", "policies", "snippet", "tls.options", "passthrough", "modsecurity", "app-protect",
		"whitelist", "allowlist", "allow-list", "blacklist", "blocklist", "deny", "ip-allow", "ca-cert", "proxy-ssl-verify", "proxy-ssl-secret") &&
		!has("limit-"):
		return Finding{key, "may restrict access and is not supported",
			"enforce the restriction in the app and remove the annotation, or run the controller that the annotation is for", true}, true
	}
	return Finding{key, "is not supported", "remove it; docs/reference/ingress-annotations.md lists the supported annotations", false}, true
}

func isTrue(value string) bool {
	on, _ := strconv.ParseBool(strings.TrimSpace(value)) // anything else counts as false, as in ingress-nginx
	return on
}
