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
	return key == allowHTTP || IsOverflow(key) || slices.Contains([]string{
		"nginx.ingress.kubernetes.io", "traefik.ingress.kubernetes.io", "ingress.kubernetes.io", "nginx.org", "nginx.com",
		"haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "konghq.com", "projectcontour.io", "k8s.apisix.apache.org",
	}, prefix)
}

// unsupported judges an annotation that is not in the table. Words in the name decide, not a list of names, so that an
// access restriction that is unknown here fails closed too.
func unsupported(key, value string) (f Finding, matters bool) {
	_, name, _ := strings.Cut(key, "/")
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(strings.ReplaceAll(name, "_", "-"), word) })
	}
	f = Finding{Text: "is not supported", Remedy: "remove it; docs/reference/ingress-annotations.md lists the supported annotations"}
	const restricts = "may restrict access and is not supported"
	switch {
	case value == "", isOff(value) && has("enable", "canary", "passthrough", "ssl-redirect", "buffering", "auth-tls-verify", "auth-tls-pass-certificate",
		"proxy-ssl-verify", "proxy-ssl-server-name"):
		return Finding{}, false // asks for what the proxy does anyway
	case has("limit-", "verify-depth", "auth-cache-", "auth-keepalive"): // these only tune what another annotation turns on
	case name == "canary":
		f.Remedy, f.Blocks = "split the traffic with an HTTPRoute, which has weights and header matches", true
	case name == "router.middlewares":
		f = Finding{Text: restricts, Blocks: true, Remedy: "replace redirectScheme, stripPrefix, ipAllowList, basicAuth and forwardAuth by the annotations " +
			nginx + "force-ssl-redirect, rewrite-target, allowlist-source-range, auth-secret and auth-url, which work for every class; move other middlewares into the app"}
	case has("auth", "jwt", "oidc", "middleware", "plugin", "policies", "snippet", "tls.options", "passthrough", "modsecurity", "app-protect",
		"whitelist", "allowlist", "allow-list", "blacklist", "blocklist", "deny", "ip-allow", "source-range", "ca-cert", "proxy-ssl-verify", "proxy-ssl-secret"):
		f = Finding{Text: restricts, Blocks: true,
			Remedy: "enforce the restriction in the app and remove the annotation, or run the controller that the annotation is for"}
	}
	if right := intended(key); right != "" {
		f.Remedy = "write " + right
	}
	return f, true
}

func isOff(value string) bool {
	return strings.EqualFold(value, "false") || strings.EqualFold(value, "off")
}

func isTrue(value string) bool {
	on, _ := strconv.ParseBool(strings.TrimSpace(value)) // anything else counts as false, as in ingress-nginx
	return on
}
