// Package reach lets people use the Kubernetes API of a site through the hub and the site's own outbound channel: kubectl and helm as they are.
//
// On the hub it is /sites/SITE/k8s/: the caller is known by the hub's own credentials, package access says with which role, and the request
// goes to the site with the caller's name. On the site it goes on to the API server there, which the site's agent asks to act as that user,
// in the group of the role; bindings that the agent keeps give those groups upstream's roles view, edit and cluster-admin, edit in every namespace but
// those of the system. So both audit logs name the person, and RBAC of the site decides.
//
// Failure: a session lives as long as its connection, the channel and the right of its user. Whose token is deleted or whose grant
// goes is cut off within seconds. A hub that stops ends streams as if they had come to their end, and connections (exec, port-forward) by
// closing them. Nothing is kept: the next call begins anew.
package reach

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
)

// Prefix begins the paths on the hub; the site's name and "/k8s/" follow.
const Prefix = "/sites/"

const middle = "/k8s"

// URL is the server of a site for clients of Kubernetes.
func URL(hub, site string) string { return strings.TrimSuffix(hub, "/") + Prefix + site + middle }

// SiteOf returns the site of a path on the hub.
func SiteOf(path string) (site string, ok bool) {
	site, _, ok = split(path)
	return site, ok
}

// split takes the site's name off a path. rest begins with a slash.
func split(path string) (site, rest string, ok bool) {
	site, rest, found := strings.Cut(strings.TrimPrefix(path, Prefix), "/")
	rest = "/" + rest
	if !found || !wire.ValidName(site) || (rest != middle && !strings.HasPrefix(rest, middle+"/")) {
		return "", "", false
	}
	rest = strings.TrimPrefix(rest, middle)
	if rest == "" {
		rest = "/"
	}
	return site, rest, true
}

// reroute replaces the part before rest, in both forms of a path.
func reroute(u *url.URL, cut, prefix string) {
	u.Path = prefix + strings.TrimPrefix(u.Path, cut)
	if u.RawPath != "" {
		u.RawPath = prefix + strings.TrimPrefix(u.RawPath, cut)
	}
}

// trusted are headers by which proxies and servers of Kubernetes tell one another who somebody is. What a caller sends in them is forged.
var trusted = []string{"Impersonate-", "X-Remote-", "Atoll-", "X-Forwarded-"}

// strip removes what must not pass from a caller.
func strip(h http.Header) {
	for name := range h {
		for _, prefix := range trusted {
			if strings.HasPrefix(http.CanonicalHeaderKey(name), prefix) {
				delete(h, name)
			}
		}
	}
	for _, name := range []string{"Authorization", "Cookie", "Forwarded", "Proxy-Authorization", "X-Real-Ip"} {
		h.Del(name)
	}
}

// refuse answers as an API server does, so that clients show the message. On discovery, their first question, they look for it in plain text
// alone: what is JSON they call "unknown" there.
func refuse(w http.ResponseWriter, rest string, code int, reason metav1.StatusReason, message string) {
	w.Header().Set("Content-Type", "application/json")
	discovery := rest == "/api" || rest == "/apis"
	if discovery {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="atoll hub"`)
	}
	if code == http.StatusServiceUnavailable || code == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", "2")
	}
	w.WriteHeader(code)
	if discovery {
		_, _ = io.WriteString(w, message)
		return
	}
	_ = json.NewEncoder(w).Encode(metav1.Status{
		TypeMeta: metav1.TypeMeta{Kind: "Status", APIVersion: "v1"},
		Status:   metav1.StatusFailure, Message: message, Reason: reason, Code: int32(code),
	})
}

// isUpgrade tells whether a request wants a connection of its own: exec, attach, port-forward.
func isUpgrade(r *http.Request) bool { return r.Header.Get("Upgrade") != "" }
